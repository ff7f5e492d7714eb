package redis

import "bytes"

const errNoKey = Error("ERR no such key")

// rename moves a value and its expiry to another key. RENAMENX does so only if that key does not exist.
func rename(when condition) func([][]byte) (Operation, error) {
	return plain(func(tx Tx, args [][]byte, a *Answer) error {
		from, to := args[1], args[2]
		value, found, err := tx.Get(from)
		if err != nil {
			return err
		}
		stays := bytes.Equal(from, to)
		if when == ifAbsent {
			if _, stays, err = tx.Get(to); err != nil {
				return err
			}
		}
		if !found {
			return errNoKey
		}
		if !stays {
			if err := move(tx, from, to, value); err != nil {
				return err
			}
		}
		if when == ifAbsent {
			a.bool(!stays)
		} else {
			a.Status("OK")
		}
		return nil
	})
}

func move(tx Tx, from, to, value []byte) error {
	r, err := tx.Record(from)
	if err != nil {
		return err
	}
	if err := put(tx, to, value, r.Expires); err != nil {
		return err
	}
	return tx.Delete(from)
}
