package operators

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
)

// pairs computes Pearson's correlation coefficient. It keeps the means and the sums of the products of the deviations from
// them, which do not lose digits as sums of squares would (Schubert and Gertz, "Numerically stable parallel computation of
// (co-)variance", 2018).
type pairs struct {
	n            uint64
	meanX, meanY float64
	xx, yy, xy   float64
}

const (
	correlationName = "corr"
	pairsSize       = 48
)

// parseCorrelation parses the arguments of corr(x, y).
func parseCorrelation(source, arguments string) (a aggregate, argument string, err error) {
	list := split([]string{arguments})
	if len(list) != 2 || strings.TrimSpace(list[0]) == "" || strings.TrimSpace(list[1]) == "" {
		return a, "", fmt.Errorf("aggregate %q is not corr(expression, expression), for example corr(delay, distance)", source)
	}
	a = aggregates[correlationName]
	a.second = strings.TrimSpace(list[1])
	return a, strings.TrimSpace(list[0]), nil
}

func (p *pairs) merge(o pairs) {
	if p.n == 0 {
		*p = o
		return
	}
	share := float64(o.n) / float64(p.n+o.n)
	dx := o.meanX - p.meanX
	dy := o.meanY - p.meanY
	weight := float64(p.n) * share
	p.n += o.n
	p.meanX, p.meanY = p.meanX+dx*share, p.meanY+dy*share
	p.xx = p.xx + o.xx + dx*dx*weight
	p.yy = p.yy + o.yy + dy*dy*weight
	p.xy = p.xy + o.xy + dx*dy*weight
}

// correlation returns nil if either side has fewer than two different values.
func (p *pairs) correlation() any {
	spread := math.Sqrt(p.xx * p.yy)
	if spread < 1e-150 || math.IsInf(spread, 0) { // only the product may be out of range
		spread = math.Sqrt(p.xx) * math.Sqrt(p.yy)
	}
	if spread == 0 || math.IsInf(spread, 0) {
		return nil
	}
	return min(max(p.xy/spread, -1), 1)
}

func (p *pairs) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, p.n)
	for _, f := range [...]float64{p.meanX, p.meanY, p.xx, p.yy, p.xy} {
		dst = appendFloat(dst, f)
	}
	return dst
}

// read adds encoded pairs.
func (p *pairs) read(d *decoder) {
	p.merge(pairs{d.Uvarint(), d.float(), d.float(), d.float(), d.float(), d.float()})
}

// addPairs adds the rows in which both expressions of an argument are numbers.
func (a *accumulator) addPairs(f *frame, argument int, rows selection) {
	arg := &a.plan.arguments[argument]
	xs, ys := f.evaluate(arg.expr, rows), f.evaluate(arg.second, rows)
	for _, i := range rows {
		switch x, y := xs.at(i), ys.at(i); {
		case x.isNumeric() && y.isNumeric():
			f.groups[i].cells[argument].pairs.merge(pairs{n: 1, meanX: x.float(), meanY: y.float()})
		case x.kind != kindNull && !x.isNumeric():
			f.mismatch(x, arg.sites[0], i)
		case y.kind != kindNull && !y.isNumeric():
			f.mismatch(y, arg.sites[1], i)
		}
	}
	f.depth -= 2
}
