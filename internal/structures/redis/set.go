package redis

// condition says when SET writes.
type condition int

const (
	always condition = iota
	ifAbsent
	ifPresent
)

func setNX(tx Tx, args [][]byte, a *Answer) error {
	_, found, err := tx.Get(args[1])
	if err == nil && !found {
		err = put(tx, args[1], args[2], 0)
	}
	if err == nil {
		a.bool(!found)
	}
	return err
}

func getSet(tx Tx, args [][]byte, a *Answer) error {
	old, found, err := tx.Get(args[1])
	if err == nil {
		err = put(tx, args[1], args[2], 0)
	}
	if err == nil {
		a.value(old, found)
	}
	return err
}

// put writes a value that expires at a time in milliseconds. 0: never; KeepTTL: when the existing record does. If the time
// has passed, the key does not exist afterwards.
func put(tx Tx, key, value []byte, expires int64) error {
	if err := checkLength(len(value)); err != nil {
		return err
	}
	if expires <= 0 {
		return tx.Put(key, value, expires)
	}
	if ttl := expires - tx.Now(); ttl > 0 {
		return tx.Put(key, value, ttl)
	}
	return tx.Delete(key)
}

// setFor is SETEX and PSETEX.
func setFor(name string, u unit) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) {
		t, ok := ParseInt(args[2])
		if !ok {
			return nil, errNumber
		}
		after := &lifetime{command: name, n: t, unit: u, relative: true}
		return setOptions{expiry: after}.operation(args[1], args[3]), nil
	}
}

// setOptions are the options of SET and GETEX.
type setOptions struct {
	when   condition
	get    bool
	keep   bool
	never  bool      // PERSIST
	expiry *lifetime // nil: none was given
}

func set(args [][]byte) (Operation, error) {
	o, err := parseSet("set", args[3:])
	if err == nil {
		err = o.expiry.parse()
	}
	if err != nil {
		return nil, err
	}
	return o.operation(args[1], args[2]), nil
}

// parseSet reads the options of a command. An option may be repeated; the last one counts.
func parseSet(command string, args [][]byte) (o setOptions, err error) {
	for ; len(args) > 0; args = args[1:] {
		switch name, sets := Lower(args[0]), command == "set"; {
		case name == "nx" && sets && o.when != ifPresent:
			o.when = ifAbsent
		case name == "xx" && sets && o.when != ifAbsent:
			o.when = ifPresent
		case name == "get" && sets:
			o.get = true
		case name == "keepttl" && sets && o.expiry == nil:
			o.keep = true
		case name == "persist" && !sets && o.expiry == nil:
			o.never = true
		default:
			l := lifetimeOf(command, name)
			if l == nil || len(args) == 1 || o.keep || o.never || o.expiry != nil && !o.expiry.like(l) {
				return o, errSyntax
			}
			args = args[1:]
			l.text, o.expiry = args[0], l
		}
	}
	return o, nil
}

func (o setOptions) operation(key, value []byte) Operation {
	return func(tx Tx, a *Answer) error {
		expires, err := o.expiry.end(tx.Now())
		if err != nil {
			return err
		}
		if o.keep {
			expires = KeepTTL
		}
		var old []byte
		found := false
		if o.get || o.when != always {
			if old, found, err = tx.Get(key); err != nil {
				return err
			}
		}
		writes := o.when == always || found == (o.when == ifPresent)
		if writes {
			if err := put(tx, key, value, expires); err != nil {
				return err
			}
		}
		switch {
		case o.get:
			a.value(old, found)
		case writes:
			a.Status("OK")
		default:
			a.Null()
		}
		return nil
	}
}

// mset writes several keys at once. MSETNX writes them only if none of them exists.
func mset(name string, ifNone bool) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) {
		if len(args)%2 == 0 {
			return nil, WrongNumber(name)
		}
		for i := 2; i < len(args); i += 2 {
			if err := checkLength(len(args[i])); err != nil {
				return nil, err
			}
		}
		return func(tx Tx, a *Answer) error {
			exists := false
			for i := 1; ifNone && i < len(args); i += 2 { // all keys, as one of another group is an error in any case
				_, found, err := tx.Get(args[i])
				if err != nil {
					return err
				}
				exists = exists || found
			}
			if exists {
				a.Int(0)
				return nil
			}
			for i := 1; i < len(args); i += 2 {
				if err := tx.Put(args[i], args[i+1], 0); err != nil {
					return err
				}
			}
			if ifNone {
				a.Int(1)
			} else {
				a.Status("OK")
			}
			return nil
		}, nil
	}
}
