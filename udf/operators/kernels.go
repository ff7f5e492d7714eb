package operators

import "math"

// kernel is a typed loop over the rows in which the operands of an operation are all numbers, or all texts.
type kernel interface {
	// run sets the rows of out that it can compute, and appends the others to rest.
	run(out, a, b *vector, rows, rest selection) selection
}

// compareKernel has the results of a comparison for less, equal and greater in its lowest three bits.
type compareKernel int64

func (want compareKernel) run(out, a, b *vector, rows, rest selection) selection {
	rest, n := rest[:len(rows)], 0
	for _, i := range rows {
		var order byte
		if a.kinds[i] == kindInt && b.kinds[i] == kindInt {
			order = asByte(a.words[i] >= b.words[i]) + asByte(a.words[i] > b.words[i])
		} else {
			x, ok1 := a.exactFloat(i)
			y, ok2 := b.exactFloat(i)
			order = asByte(x >= y) + asByte(x > y)
			if !ok1 || !ok2 {
				rest[n] = i
				n++
			}
		}
		out.kinds[i], out.words[i] = kindBool, int64(want)>>(order&3)&1
	}
	return rest[:n]
}

// copyKernel passes on the numbers that a float represents exactly.
type copyKernel struct{}

func (copyKernel) run(out, a, _ *vector, rows, rest selection) selection {
	for _, i := range rows {
		out.kinds[i], out.words[i] = a.kinds[i], a.words[i]
		if _, exact := a.exactFloat(i); !exact {
			rest = append(rest, i)
		}
	}
	return rest
}

// arithmeticKernel is one of + - * / %.
type arithmeticKernel byte

func (op arithmeticKernel) run(out, a, b *vector, rows, rest selection) selection {
	for _, i := range rows {
		if a.kinds[i] == kindInt && b.kinds[i] == kindInt && op != '/' {
			x, y := a.words[i], b.words[i]
			switch size := x ^ x>>63 | (y ^ y>>63); { // as many bits as the larger magnitude
			case op == '+' && size < 1<<62:
				x += y
			case op == '-' && size < 1<<62:
				x -= y
			case op == '*' && size < 1<<31:
				x *= y
			case op == '%' && y > 0:
				x %= y
			default:
				rest = append(rest, i)
			}
			out.kinds[i], out.words[i] = kindInt, x
			continue
		}
		x, ok1 := a.exactFloat(i)
		y, ok2 := b.exactFloat(i)
		switch op {
		case '+':
			x += y
		case '-':
			x -= y
		case '*':
			x *= y
		case '/':
			x /= y
		}
		if finite := math.Abs(x) <= math.MaxFloat64; !ok1 || !ok2 || !finite || op == '%' {
			rest = append(rest, i)
		}
		out.kinds[i], out.words[i] = kindFloat, int64(math.Float64bits(x))
	}
	return rest
}

// testKernel is a predicate of two texts.
type testKernel func(a, b []byte) bool

func (test testKernel) run(out, a, b *vector, rows, rest selection) selection {
	for _, i := range rows {
		if a.kinds[i] == kindText && b.kinds[i] == kindText {
			out.kinds[i], out.words[i] = kindBool, int64(asByte(test(a.text(i), b.text(i))))
		} else {
			rest = append(rest, i)
		}
	}
	return rest
}

// sliceKernel is a substring between constant positions.
type sliceKernel struct{ from, to int64 }

func (s sliceKernel) run(out, a, _ *vector, rows, rest selection) selection {
	for _, i := range rows {
		if a.kinds[i] == kindText {
			out.putText(i, kindText, between(a.text(i), s.from, s.to))
		} else {
			rest = append(rest, i)
		}
	}
	return rest
}
