package queue

// public returns err unchanged, because a WebAssembly module does not have the errors of package client.
func public(err error) error { return err }
