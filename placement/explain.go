package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
)

// Explanation says what the planner does with a range, and why.
type Explanation struct {
	Range  ids.RangeID
	Wanted string // where its replicas should be
	Fault  string // how they differ from that; empty: they don't
	Next   string // the next step; empty: none is needed, or none can be planned
	Waits  string // why no step is taken at present; empty: it is, or none is needed
	Queued bool   // it only waits for its turn
}

// Explain runs the planner as Plan does, and explains what it does with the ranges that which accepts. Each condition
// that passes over a range notes why, so the text can't differ from what is done.
func Explain(v *View, limits Limits, which func(*RangeView) bool) []Explanation {
	p := newPlanner(v, limits)
	var asked []*plannedRange
	for i := range p.ranges {
		if r := &p.ranges[i]; which(r.RangeView) {
			r.explanation = &Explanation{Range: r.Desc.ID, Wanted: p.wantedText(r), Fault: p.fault(r)}
			r.explainBusy()
			asked = append(asked, r)
		}
	}
	p.plan()
	p.balance(explainOnly)
	return lists.Map(asked, func(r *plannedRange) Explanation { return *r.explanation })
}

// explainBusy notes why nothing is planned for a range that is not free.
func (r *plannedRange) explainBusy() {
	switch {
	case r.free:
	case r.Leader == 0:
		why := "it has no leaseholder"
		for _, m := range r.voters {
			if m.state != Up {
				why += ", and " + m.whyNotReady()
			}
		}
		r.waits("", "%s", why)
	case r.Pending != nil:
		r.takes(r.Pending)
	case r.mergesInto != nil && r.mergesInto.Pending.GetMerge() != nil:
		r.explanation.Next = fmt.Sprintf(mergeIntoStep, r.mergesInto.Desc.ID)
	case r.Desc.Joint():
		r.explanation.Next = "complete the change of its voters"
	default:
		r.waits("try again", "%s", cmp.Or(r.Refusal, "the last step had no effect"))
	}
}

// takes notes the step that the range takes.
func (r *plannedRange) takes(op *locuspb.Operator) {
	if e := r.explanation; e != nil {
		e.Next = DescribeStep(op, r.Desc) + ": " + op.Reason
		e.Waits = ""
		e.Queued = false
	}
}

// waits notes why a step is not taken. The first such step is the most urgent.
func (r *plannedRange) waits(step, format string, args ...any) {
	if e := r.explanation; e != nil && e.Waits == "" {
		e.Next, e.Waits = step, fmt.Sprintf(format, args...)
	}
}

// queues is waits for a step that follows when others have ended.
func (r *plannedRange) queues(step, format string, args ...any) {
	r.queued = true
	if e := r.explanation; e != nil && e.Waits == "" {
		r.waits(step, format, args...)
		e.Queued = true
	}
}

// waitsForHistory notes that a step would remove a replica that is kept (rule C9).
func (r *plannedRange) waitsForHistory(step string) {
	r.waits(step, "%s", cmp.Or(r.Refusal, "no other replica can be read as far back, for up to 11 minutes after the keyspace was created"))
}

func (p *planner) wantedText(r *plannedRange) string {
	text := english.Plural(r.wanted, "replica", "")
	zones := lists.Count(p.zones[1:], func(z zone) bool { return len(z.stores) > 0 })
	rules := r.rules()
	if r.Strict {
		text += " strictly"
	}
	switch {
	case len(r.Zones) > 1 && len(r.Regions) == 0:
		text += " in zones " + english.WordSeries(r.Zones, "and")
	case rules.Where() != "":
		text += " in " + rules.Where()
	case min(p.regions, r.wanted) > 1:
		text += " in " + english.Plural(min(p.regions, r.wanted), "region", "")
	case min(zones, r.wanted) > 1:
		text += " in " + english.Plural(min(zones, r.wanted), "zone", "")
	}
	if lease := rules.Lease.String(); lease != "" {
		text += ", led from " + lease
	}
	return text
}

// fault says how a range's replicas differ from what is wanted; empty if they don't.
func (p *planner) fault(r *plannedRange) string {
	var faults []string
	if len(r.voters) != r.wanted {
		faults = append(faults, "it has "+english.Plural(len(r.voters), "voter", ""))
	}
	for _, m := range r.voters {
		switch {
		case m.damaged && !m.going:
			faults = append(faults, fmt.Sprintf("%s, and stays until locus range check %d --repair", m.whyNotReady(), r.Desc.ID))
		case m.state != Up || m.damaged:
			faults = append(faults, m.whyNotReady())
		case m.going:
			faults = append(faults, fmt.Sprintf("%s is being decommissioned", m.Store))
		case p.stores[m.at].NearlyFull:
			faults = append(faults, fmt.Sprintf("the disk of %s is nearly full", m.Store))
		}
	}
	if zones := p.zoneFault(r); zones != "" {
		faults = append(faults, zones)
	}
	return strings.Join(faults, "; ")
}

// zoneFault says which rule of its keyspace a range breaks, or that it could be in more regions or zones. It is empty if
// neither is so.
func (p *planner) zoneFault(r *plannedRange) string {
	for _, m := range r.voters {
		if m.at != none && !m.going && !r.rules().Allows(p.stores[m.at].place()) {
			return fmt.Sprintf("%s is not in %s", m.Store, r.rules().Where())
		}
	}
	if r.leader != none && !r.rules().Lease.Contains(p.stores[r.leader].place()) {
		return fmt.Sprintf("%s leads it, and is not in %s", r.Leader, r.rules().Lease)
	}
	from := p.improvement(r)
	if from == none {
		return ""
	}
	s := &p.stores[from]
	sharing := func(same func(a, b int) bool) (stores []string) {
		for _, m := range r.voters {
			if m.at != none && same(p.stores[m.at].zone, s.zone) {
				stores = append(stores, m.Store.String())
			}
		}
		return stores
	}
	inZone, inRegion := sharing(p.sameZone), sharing(p.sameRegion)
	if len(inZone) < 2 && len(inRegion) > 1 {
		return fmt.Sprintf("%s share region %s", english.WordSeries(inRegion, "and"), s.Region)
	}
	return fmt.Sprintf("%s share %s", english.WordSeries(inZone, "and"), s.place())
}

// ExplainRange says where a range's replicas should be, and what the driver does about it.
func (d *Driver) ExplainRange(id ids.RangeID) (resp *locuspb.ExplainRangeResponse, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			resp, err = c.explainRange(id)
		}
	})
	return resp, err
}

func (d *core) explainRange(id ids.RangeID) (*locuspb.ExplainRangeResponse, error) {
	now := d.o.Now()
	r := cmp.Or(d.cl.ranges[id], d.cl.remembered[id])
	if r == nil {
		return nil, d.unknownRange(id)
	}
	d.recount(now)
	e := Explain(d.planInput(now, r), d.o.Limits, func(r *RangeView) bool { return r.Desc.ID == id })[0]
	if e.Next == "" && e.Waits == "" {
		e.Next, e.Waits = d.explainUnpaired(r)
	}
	resp := &locuspb.ExplainRangeResponse{Route: d.cl.route(r), Wanted: e.Wanted, Next: e.Next, Waits: e.Waits}
	resp.Route.WorkUs = uint64(r.work.Microseconds())
	if e.Fault != "" {
		resp.Wanted += "; " + e.Fault
	}
	resp.Keyspace = d.keyspaceOf(r).GetName()
	resp.Nodes = slices.DeleteFunc(d.nodeInfos(now), func(n *locuspb.NodeInfo) bool {
		_, has := r.desc.On(ids.StoreID(n.StoreId))
		return !has
	})
	return resp, nil
}

// unknownRange is the error for a range that no leader has reported.
func (d *core) unknownRange(id ids.RangeID) error {
	if d.cl.tile().holes > 0 { // after a change of the driver, until all leaseholders have reported
		return &api.UnavailableError{Reason: fmt.Sprintf("range %s is not known at the moment", id)}
	}
	return &api.InvalidArgumentError{Reason: fmt.Sprintf("range %s is not known", id)}
}
