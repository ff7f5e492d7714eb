package replicacheck

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// The second round gives a digest for each part of about 256 records. Only the parts that differ are listed, so finding a
// few records takes no further pass over the range.

const (
	// maxDifferences bounds the records of a report.
	maxDifferences = 1000
	// locateTime bounds the search, because the damaged replica serves until it has ended.
	locateTime = 20 * time.Second
)

// Report lists the records in which the replicas of a range differ.
type Report struct {
	Range     ids.RangeID
	Timestamp hlc.Timestamp
	Result    locuspb.CheckResult
	// Versions are the states that were found. That of the most replicas is the first.
	Versions    []Version
	Differences []Difference
	// Incomplete says why further records may differ; empty: none does.
	Incomplete string
}

// Version is a state of a range, with the stores that have it.
type Version struct {
	Stores           []ids.StoreID
	Sum              uint64
	Entries, Records uint64
}

// Difference is a record as each of Report.Versions has it; nil where it is missing.
type Difference []*locuspb.DigestRecord

// locator is a search for the records that differ.
type locator struct {
	o        *Options
	r        *round
	from     []topology.Replica // one of each version
	spans    []keys.Span        // of positions that are still to be listed
	report   *Report
	deadline time.Duration
	done     func(*Report)
}

// locate finds the records in which the replicas of a round differ. If a replica fails, the report has those that were
// found until then.
func locate(o *Options, r *round, done func(*Report)) {
	l := &locator{o: o, r: r, report: &Report{Range: r.desc.ID, Timestamp: r.ts, Result: r.result}, deadline: o.Now() + locateTime, done: done}
	var parts [][]*locuspb.DigestPart
	for _, group := range groupBySum(r.answers) {
		a := group[0]
		v := Version{Sum: a.resp.Sum, Entries: a.resp.Entries, Records: a.resp.Count}
		for _, member := range group {
			v.Stores = append(v.Stores, member.Store)
		}
		l.report.Versions = append(l.report.Versions, v)
		l.from = append(l.from, a.Replica)
		parts = append(parts, a.resp.Parts)
	}
	l.spans = differingSpans(parts)
	l.next()
}

// groupBySum groups the answers that have the same digest. Larger groups come first.
func groupBySum(answers []answer) (groups [][]answer) {
	for _, a := range answers {
		if a.err != nil {
			continue
		}
		if i := slices.IndexFunc(groups, func(g []answer) bool { return g[0].resp.Sum == a.resp.Sum }); i >= 0 {
			groups[i] = append(groups[i], a)
		} else {
			groups = append(groups, []answer{a})
		}
	}
	slices.SortStableFunc(groups, func(a, b []answer) int { return len(b) - len(a) })
	return groups
}

// differingSpans returns the spans of positions outside of the parts that all versions have alike.
func differingSpans(versions [][]*locuspb.DigestPart) (out []keys.Span) {
	type part struct {
		from, to string
		sum      uint64
	}
	at := func(parts []*locuspb.DigestPart, i int) part {
		p := part{from: string(parts[i].From), sum: parts[i].Sum}
		if i+1 < len(parts) {
			p.to = string(parts[i+1].From)
		}
		return p
	}
	have := make(map[part]int)
	for _, parts := range versions {
		for i := range parts {
			have[at(parts, i)]++
		}
	}
	for i := range versions[0] {
		p := at(versions[0], i)
		if have[p] == len(versions) {
			continue
		}
		var end []byte
		if p.to != "" {
			end = []byte(p.to)
		}
		if n := len(out); n > 0 && string(out[n-1].End) == p.from {
			out[n-1].End = end
		} else {
			out = append(out, keys.Span{Start: []byte(p.from), End: end})
		}
	}
	return out
}

// next lists the next page of each version, or ends the search.
func (l *locator) next() {
	switch {
	case len(l.spans) == 0 || l.report.Incomplete != "":
		l.done(l.report)
		return
	case l.o.Now() >= l.deadline:
		l.report.Incomplete = "the search stopped after " + locateTime.String()
		l.done(l.report)
		return
	}
	request := func(to topology.Replica) *locuspb.DigestRangeRequest {
		req := l.r.request(locuspb.DigestRangeRequest_RECORDS, to)
		req.From, req.To = l.spans[0].Start, l.spans[0].End
		return req
	}
	askAll(l.o.Host, l.from, request, func(pages []answer) {
		l.comparePages(pages)
		l.next()
	})
}

// comparePages adds the differences up to the end of the shortest page to the report, and goes on from there.
func (l *locator) comparePages(pages []answer) {
	var resume []byte
	lists := make([][]*locuspb.DigestRecord, len(pages))
	for i, p := range pages {
		if p.err != nil {
			l.report.Incomplete = fmt.Sprintf("%s has not listed its records: %v", p.Store, p.err)
			return
		}
		if at := p.resp.Resume; len(at) > 0 && (resume == nil || bytes.Compare(at, resume) < 0) {
			resume = at
		}
		lists[i] = p.resp.Records
	}
	for {
		d, position := takeFirst(lists)
		if d == nil || resume != nil && bytes.Compare(position, resume) >= 0 {
			break
		}
		if !slices.ContainsFunc(d, func(r *locuspb.DigestRecord) bool { return r == nil || r.Sum != d[0].GetSum() }) {
			continue
		}
		if len(l.report.Differences) == maxDifferences {
			l.report.Incomplete = fmt.Sprintf("more than %d records differ", maxDifferences)
			return
		}
		l.report.Differences = append(l.report.Differences, d)
	}
	if resume == nil {
		l.spans = l.spans[1:]
		return
	}
	l.spans[0].Start = resume
}

// takeFirst removes the record with the lowest position from each of the sorted lists that has it. It returns nil if all
// are empty.
func takeFirst(lists [][]*locuspb.DigestRecord) (d Difference, position []byte) {
	for _, list := range lists {
		if len(list) > 0 && (d == nil || bytes.Compare(list[0].Position, position) < 0) {
			d, position = Difference{}, list[0].Position
		}
	}
	if d == nil {
		return nil, nil
	}
	d = make(Difference, len(lists))
	for i, list := range lists {
		if len(list) > 0 && bytes.Equal(list[0].Position, position) {
			d[i], lists[i] = list[0], list[1:]
		}
	}
	return d, position
}
