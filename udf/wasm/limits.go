package wasm

import "time"

// Bounds that are not options. They keep a malicious guest from harming the node, and no legitimate guest comes near
// them.
const (
	maxTableElements = 1 << 20 // all tables of a module together: 8 MiB of pointers
	maxSections      = 1_000
	maxOpenScans     = 16
	maxGetMany       = 1_024    // keys in one get_many
	maxLogText       = 32 << 10 // bytes of one call of the import log, which may be several lines
	maxLogLines      = 32       // lines of one entry that Options.Log receives
	maxLogLine       = 1 << 10
	maxErrorMessage  = 4 << 10
	maxPrinted       = 4 << 10 // bytes of a guest's output that are kept to explain a crash, and accepted per write
	initTimeout      = 20 * time.Second
	initFuel         = 10_000_000_000
	shallowFuel      = 1_000_000 // an entry that used less can't have grown its call stack much (see instance.enter)
)

// The prices of the host's work, in instructions. They match the processor time that the work takes. The time that
// the store takes is bounded by the timeouts instead.
const (
	hostFuel     = 500 // for a call of a host function
	bytesPerFuel = 8   // bytes of keys, values, batches and messages that cost 1
	randomFuel   = 4   // for a random byte
	itemFuel     = 100 // for an element of a list that is passed to a WASI function

	operationFuel = 10_000 // for an operation of tx_do
	accessFuel    = 2_000  // for each key or record that the operation reads or writes
	jsonFuel      = 16     // for a byte of the operation, or of those keys and records
)

// These distinguish a guest on a busy machine from a runaway (see fuelMeter.wasStarved).
const (
	// An interval between two calls of the host counts for at most 1/pauseShare of the time limit.
	pauseShare = 20
	// The time of an instruction is estimated at about ten times that of slow code.
	compiledFuelTime    = 10 * time.Nanosecond
	interpretedFuelTime = 200 * time.Nanosecond
	starvedRetry        = 20 * time.Millisecond
)

// A part of a block is sized to use 1/partFuelShare of the fuel limit. It has at least minPartRows, because a function
// with a high fixed cost per batch would otherwise end up with one row at a time.
const partFuelShare, minPartRows = 8, 32
