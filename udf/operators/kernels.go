package operators

import "math"

// kernel is a loop without calls over the rows in which both operands of an operation are ordinary numbers.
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
			if order = asByte(x >= y) + asByte(x > y); !ok1 || !ok2 {
				rest[n] = i
				n++
			}
		}
		out.kinds[i], out.words[i] = kindBool, int64(want)>>(order&3)&1
	}
	return rest[:n]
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
