package redis

import (
	"fmt"
	"math"
)

// unit is how many milliseconds a command counts as one.
type unit int64

const (
	milliseconds unit = 1
	seconds      unit = 1000
)

// lifetime is when a record expires, as a command says it.
type lifetime struct {
	command  string
	text     []byte // n as it was given; parse reads it
	n        int64
	unit     unit
	relative bool // n counts from the time of the command
}

// lifetimeOf returns the lifetime for the option EX, PX, EXAT or PXAT; nil if the option is another one.
func lifetimeOf(command, option string) *lifetime {
	switch option {
	case "ex":
		return &lifetime{command: command, unit: seconds, relative: true}
	case "px":
		return &lifetime{command: command, unit: milliseconds, relative: true}
	case "exat":
		return &lifetime{command: command, unit: seconds}
	case "pxat":
		return &lifetime{command: command, unit: milliseconds}
	}
	return nil
}

// like says whether both are given by the same option.
func (l *lifetime) like(other *lifetime) bool {
	return l.unit == other.unit && l.relative == other.relative
}

func (l *lifetime) parse() error {
	if l == nil {
		return nil
	}
	n, ok := ParseInt(l.text)
	l.n = n
	if !ok {
		return errNumber
	}
	return nil
}

func (l *lifetime) invalid() error {
	return Error(fmt.Sprintf("ERR invalid expire time in '%s' command", l.command))
}

// end returns when the record expires, in milliseconds; 0: never. A time that is not above 0 is an error.
func (l *lifetime) end(now int64) (int64, error) {
	if l == nil {
		return 0, nil
	}
	at, err := l.endOrPast(now)
	if err == nil && (l.n <= 0 || at <= 0) {
		err = l.invalid()
	}
	return at, err
}

// endOrPast is end for the commands that take negative times.
func (l *lifetime) endOrPast(now int64) (int64, error) {
	if l.n > math.MaxInt64/int64(l.unit) || l.n < math.MinInt64/int64(l.unit) {
		return 0, l.invalid()
	}
	at := l.n * int64(l.unit)
	if l.relative {
		if at > math.MaxInt64-now {
			return 0, l.invalid()
		}
		at += now
	}
	return at, nil
}

// expiryOf is TTL and its like: when a record expires or, if it is left, in how long.
func expiryOf(u unit, left bool) func([][]byte) (Operation, error) {
	return plain(func(tx Tx, args [][]byte, a *Answer) error {
		r, err := tx.Record(args[1])
		switch {
		case err != nil:
			return err
		case r.Written == 0:
			a.Int(-2)
		case r.Expires == 0:
			a.Int(-1)
		default:
			at := r.Expires
			if left {
				at = max(at-tx.Now(), 0)
			}
			a.Int((at + int64(u)/2) / int64(u))
		}
		return nil
	})
}

func persist(tx Tx, args [][]byte, a *Answer) error {
	done, err := removeExpiry(tx, args[1])
	if err == nil {
		a.bool(done)
	}
	return err
}

// removeExpiry makes a record permanent. It returns false if it was before, or if there is none.
func removeExpiry(tx Tx, key []byte) (bool, error) {
	r, err := tx.Record(key)
	if err != nil || r.Expires == 0 {
		return false, err
	}
	value, _, err := tx.Get(key)
	if err != nil {
		return false, err
	}
	return true, tx.Put(key, value, 0)
}

// expire is EXPIRE and its like.
func expire(name string, u unit, relative bool) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) {
		may, err := parseExpire(args[3:])
		if err != nil {
			return nil, err
		}
		l := &lifetime{command: name, text: args[2], unit: u, relative: relative}
		if err := l.parse(); err != nil {
			return nil, err
		}
		return func(tx Tx, a *Answer) error {
			at, err := l.endOrPast(tx.Now())
			if err != nil {
				return err
			}
			value, found, err := tx.Get(args[1])
			if err != nil {
				return err
			}
			if found && may != (expireOptions{}) {
				r, err := tx.Record(args[1])
				if err != nil {
					return err
				}
				found = may.allow(r.Expires, at)
			}
			if found {
				if at <= 0 {
					err = tx.Delete(args[1])
				} else {
					err = put(tx, args[1], value, at)
				}
			}
			if err == nil {
				a.bool(found)
			}
			return err
		}, nil
	}
}

// expireOptions are the conditions of EXPIRE: the record has no expiry (nx), or has one (xx); the new one is later (gt) or
// earlier (lt).
type expireOptions struct{ nx, xx, gt, lt bool }

func parseExpire(args [][]byte) (o expireOptions, err error) {
	for _, arg := range args {
		switch Lower(arg) {
		case "nx":
			o.nx = true
		case "xx":
			o.xx = true
		case "gt":
			o.gt = true
		case "lt":
			o.lt = true
		default:
			return o, Error("ERR Unsupported option " + string(arg))
		}
	}
	if o.nx && (o.xx || o.gt || o.lt) {
		return o, Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	}
	if o.gt && o.lt {
		return o, Error("ERR GT and LT options at the same time are not compatible")
	}
	return o, nil
}

// allow decides by the existing expiry and the new one. 0 is later than any time.
func (o expireOptions) allow(old, new int64) bool {
	return !(o.nx && old != 0 || o.xx && old == 0 || o.gt && (old == 0 || new <= old) || o.lt && old != 0 && new >= old)
}

func getEx(args [][]byte) (Operation, error) {
	o, err := parseSet("getex", args[2:])
	if err != nil {
		return nil, err
	}
	return func(tx Tx, a *Answer) error {
		value, found, err := tx.Get(args[1])
		if err != nil {
			return err
		}
		if !found {
			a.Null()
			return nil
		}
		switch {
		case o.never:
			_, err = removeExpiry(tx, args[1])
		case o.expiry != nil:
			var at int64
			if err = o.expiry.parse(); err == nil {
				at, err = o.expiry.end(tx.Now())
			}
			if err == nil {
				err = put(tx, args[1], value, at)
			}
		}
		if err == nil {
			a.Bulk(value)
		}
		return err
	}, nil
}
