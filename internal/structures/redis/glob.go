package redis

import "bytes"

// Match says whether a text fits a pattern of Redis: * is any text, ? a byte, [a-c] and [^a-c] one of several bytes or
// none of them, and \ takes the next byte as it is.
//
// It takes at most the product of both lengths, also for patterns with many stars.
func Match(pattern, text []byte) bool {
	// Behind the last star, where the pattern goes on, and the text that the star does not cover.
	star, covered := []byte(nil), []byte(nil)
	for {
		if len(pattern) > 0 && pattern[0] == '*' {
			pattern = pattern[1:]
			if len(pattern) == 0 {
				return true
			}
			star, covered = pattern, text
			continue
		}
		if len(text) == 0 && len(pattern) == 0 {
			return true
		}
		if len(text) > 0 && len(pattern) > 0 {
			if rest, ok := matchByte(pattern, text[0]); ok {
				pattern, text = rest, text[1:]
				continue
			}
		}
		if star == nil || len(covered) == 0 {
			return false
		}
		covered = covered[1:] // the star takes one byte more
		pattern, text = star, covered
	}
}

// matchByte says whether a byte fits the first element of a pattern, and returns the rest of the pattern.
func matchByte(pattern []byte, c byte) (rest []byte, ok bool) {
	switch {
	case pattern[0] == '?':
		return pattern[1:], true
	case pattern[0] == '[':
		return matchSet(pattern[1:], c)
	case pattern[0] == '\\' && len(pattern) > 1:
		pattern = pattern[1:]
	}
	return pattern[1:], pattern[0] == c
}

// matchSet is matchByte for what follows a [. Without its ] the set ends with the pattern.
func matchSet(p []byte, c byte) (rest []byte, ok bool) {
	not := len(p) > 0 && p[0] == '^'
	if not {
		p = p[1:]
	}
	for len(p) > 0 && p[0] != ']' {
		switch {
		case p[0] == '\\' && len(p) > 1:
			ok = ok || p[1] == c
			p = p[2:]
		case len(p) > 2 && p[1] == '-':
			ok = ok || min(p[0], p[2]) <= c && c <= max(p[0], p[2])
			p = p[3:]
		default:
			ok = ok || p[0] == c
			p = p[1:]
		}
	}
	if len(p) > 0 {
		p = p[1:]
	}
	return p, ok != not
}

// Prefix returns the text with which everything that fits a pattern begins.
func Prefix(pattern []byte) []byte {
	var out []byte
	for len(pattern) > 0 && !bytes.ContainsRune([]byte("*?["), rune(pattern[0])) {
		if pattern[0] == '\\' && len(pattern) > 1 {
			pattern = pattern[1:]
		}
		out = append(out, pattern[0])
		pattern = pattern[1:]
	}
	return out
}
