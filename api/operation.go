package api

// NoOperation is the reason of the *InvalidArgumentError with which a node refuses a request whose operation it does not know.
// Released nodes have no other way to say that they are too old for it, so the text must stay.
const NoOperation = "the request names no operation"

// MayWrite is the reason of the *InvalidArgumentError with which a node refuses a read-only call of a function that may
// write. Clients compare it, so the text must stay.
const MayWrite = "the call is read-only, but the function may write"
