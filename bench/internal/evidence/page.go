package evidence

import (
	_ "embed"
	"errors"
	"html/template"
	"io"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/history"
)

//go:embed page.html
var pageSource string

// pageTemplate is parsed on first use, so that other commands do not pay for it.
var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New(PageFile).Parse(pageSource))
})

// These bound the size of the page, together with the limits on the length of texts in the template.
const (
	maxNodes = 40 // the transactions that are drawn of an anomaly
	maxSteps = 12 // the steps that are drawn of each transaction
)

// page is the data of the template.
type page struct {
	Findings
	Error    string
	Anomaly  *history.AppendError
	Nodes    []node
	Height   int // of all nodes
	Timeline timeline
}

// node is the box of a transaction in the picture of an anomaly. The boxes form a column.
type node struct {
	history.Transaction
	ID, Y, Height int
	From, Took    time.Duration
	Lines         []stepLine
	Omitted       int                 // the number of steps that are not drawn
	Edge          *history.Dependency // to the next node, or back to the first
	Last          bool
}

type stepLine struct {
	history.Step
	Y        int
	Involved bool // the anomaly is about its key
}

// Draw writes the page of a run, given the results of Check.
func (r *Run) Draw(path string, f Findings) error {
	p := page{Findings: f, Error: r.Error, Timeline: r.timeline()}
	if errors.As(f.Lists, &p.Anomaly) {
		all := r.Transactions
		if f.File == ViewsFile {
			all = r.Views
		}
		p.Nodes, p.Height = nodesOf(p.Anomaly, all)
	}
	return writeFile(path, func(w io.Writer) error { return pageTemplate().Execute(w, p) })
}

// nodesOf lays out the transactions of an anomaly from top to bottom, and returns their total height.
func nodesOf(a *history.AppendError, all []history.Transaction) (nodes []node, height int) {
	const lineHeight, gap = 18, 56 // pixels; the template draws the edges into the gaps
	involved := map[string]bool{a.Key: true}
	for _, d := range a.Cycle {
		involved[d.Key] = true
	}

	for i, id := range a.Transactions[:min(len(a.Transactions), maxNodes)] {
		t := all[id]
		n := node{
			Transaction: t,
			ID:          id,
			Y:           height,
			From:        time.Duration(t.Call),
			Took:        time.Duration(t.Return - t.Call),
			Omitted:     max(0, len(t.Steps)-maxSteps),
		}
		for j, s := range t.Steps[:len(t.Steps)-n.Omitted] {
			n.Lines = append(n.Lines, stepLine{s, (j + 2) * lineHeight, involved[s.Key]})
		}
		n.Height = (len(n.Lines)+1)*lineHeight + 10
		if a.Cycle != nil {
			n.Edge = &a.Cycle[i]
		}
		nodes = append(nodes, n)
		height += n.Height + gap
	}
	nodes[len(nodes)-1].Last = true
	return nodes, height
}
