package keyrecord

import "slices"

// group is the number of key bytes between two markers.
const group = 8

// appendOrdered appends key in the encoding that TiDB calls memcomparable: groups of eight bytes, the last one filled up
// with zeros, each followed by 255 less the number of bytes that were filled up. Encodings sort as the keys do, whatever
// follows them, and no encoding is the beginning of another.
func appendOrdered(dst, key []byte) []byte {
	for {
		n := min(group, len(key))
		dst = append(dst, key[:n]...)
		for range group - n {
			dst = append(dst, 0)
		}
		dst = append(dst, byte(0xff-(group-n)))
		key = key[n:]
		if n < group {
			return dst
		}
	}
}

// decodeOrdered decodes what appendOrdered has appended, and returns the bytes behind it. It refuses what appendOrdered
// never writes.
func decodeOrdered(b []byte) (key, rest []byte, ok bool) {
	key = make([]byte, 0, len(b)/(group+1)*group)
	for {
		if len(b) < group+1 || b[group] < 0xff-group {
			return nil, nil, false
		}
		filled := int(0xff - b[group])
		for _, c := range b[group-filled : group] {
			if c != 0 {
				return nil, nil, false
			}
		}
		key = append(key, b[:group-filled]...)
		b = b[group+1:]
		if filled > 0 {
			return slices.Clip(key), b, true
		}
	}
}
