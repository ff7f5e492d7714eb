package fulltx

import (
	"errors"
	"time"

	"github.com/locuskv/locus/txn"
)

// ErrReadOnly is the error of the methods of ReadOnly that only writers need.
var ErrReadOnly = errors.New("locus: a view can only get and scan records")

// ReadOnly returns a transaction that refuses all but the methods of r.
func ReadOnly(r txn.Reader) Tx { return readOnly{r} }

type readOnly struct{ txn.Reader }

func (readOnly) GetForUpdate(string, []byte) ([]byte, bool, error) { return nil, false, ErrReadOnly }
func (readOnly) Expiry(string, []byte) (time.Time, error)          { return time.Time{}, ErrReadOnly }
func (readOnly) Put(string, []byte, []byte) error                  { return ErrReadOnly }
func (readOnly) Add(string, []byte, int64) error                   { return ErrReadOnly }
func (readOnly) Delete(string, []byte) error                       { return ErrReadOnly }
func (readOnly) Write(txn.Write) error                             { return ErrReadOnly }
func (readOnly) Send(txn.Message) error                            { return ErrReadOnly }
