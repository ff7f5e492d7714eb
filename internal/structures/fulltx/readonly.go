package fulltx

import (
	"errors"
	"time"

	"github.com/locuskv/locus/txn"
)

// ErrReadOnly is the error with which the result of ReadOnly refuses an operation.
var ErrReadOnly = errors.New("locus: a view can only get and scan records")

// ReadOnly returns a transaction that passes the methods of txn.Reader to r, and refuses all others.
func ReadOnly(r txn.Reader) Tx { return readOnly{r} }

type readOnly struct{ txn.Reader }

func (readOnly) GetForUpdate(string, []byte) ([]byte, bool, error) { return nil, false, ErrReadOnly }
func (readOnly) Expiry(string, []byte) (time.Time, error)          { return time.Time{}, ErrReadOnly }
func (readOnly) Put(string, []byte, []byte) error                  { return ErrReadOnly }
func (readOnly) Add(string, []byte, int64) error                   { return ErrReadOnly }
func (readOnly) Delete(string, []byte) error                       { return ErrReadOnly }
func (readOnly) Write(txn.Write) error                             { return ErrReadOnly }
func (readOnly) Send(txn.Message) error                            { return ErrReadOnly }
