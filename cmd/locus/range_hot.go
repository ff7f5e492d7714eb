package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/output"
)

func (s *app) rangeHot() *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use: "hot", Short: "List the ranges that cost most",
		Long: "List the ranges that need most CPU time on their leaseholders, averaged over about 30 s: those of --keyspace\n" +
			"if it is given, else of all keyspaces. A group that causes more than half of a range's work is named,\n" +
			"because no split can help then.",
		Example: "  locus range hot\n  locus range hot -k flights --limit 3", Args: exactly(0),
	}
	c.Flags().IntVar(&limit, "limit", 10, "list at most so many ranges; 0: all that have work")
	c.RunE = s.withDeadline(func([]string) (action, error) {
		if limit < 0 {
			return nil, errors.New("--limit must not be negative")
		}
		return func(ctx context.Context, db *client.DB) error {
			ranges, err := s.chosenRanges(ctx, c, db)
			if err != nil {
				return err
			}
			if s.json() {
				return output.JSON(s.out, s.toRangesJSON(hottest(ranges, limit)))
			}
			if len(ranges) > 0 {
				s.noteLocalView(ranges[0].LocalView)
			}
			return s.writeHot(hottest(ranges, limit))
		}, nil
	})
	return c
}

// hottest returns the ranges with the most work, the most first. A limit of 0 is none. Nodes of earlier releases tell only
// their requests, so their ranges come last.
func hottest(ranges []client.RangeInfo, limit int) []client.RangeInfo {
	hot := slices.DeleteFunc(slices.Clone(ranges), func(r client.RangeInfo) bool { return r.Work == 0 && r.Requests == 0 })
	slices.SortStableFunc(hot, func(a, b client.RangeInfo) int {
		return cmp.Or(cmp.Compare(b.Work, a.Work), cmp.Compare(b.Requests, a.Requests))
	})
	if limit > 0 && len(hot) > limit {
		return hot[:limit]
	}
	return hot
}

func (s *app) writeHot(hot []client.RangeInfo) error {
	if len(hot) == 0 {
		_, err := fmt.Fprintln(s.out, "no range has had work lately")
		return err
	}
	key := func(b []byte) string {
		if b == nil {
			return "-"
		}
		return s.keys().Text(b)
	}
	t := output.NewTable(">range", "keyspace", "from", "to", ">store", ">cpu", ">requests/s", "hot group")
	for _, r := range hot {
		t.Row(strconv.FormatUint(uint64(r.ID), 10), cmp.Or(r.Keyspace, "-"), key(r.Start), key(r.End), strconv.FormatUint(uint64(r.Leaseholder), 10),
			fmt.Sprintf("%.1f%%", 100*float64(r.Work)/float64(time.Second)), output.Count(r.Requests), key(r.HotGroup))
	}
	if err := t.Write(s.out, ""); err != nil {
		return err
	}
	if !slices.ContainsFunc(hot, func(r client.RangeInfo) bool { return r.HotGroup != nil }) {
		return nil
	}
	_, err := fmt.Fprintln(s.out, "A hot group has more than half of its range's work. Groups are never split: spread that work over more of them.")
	return err
}
