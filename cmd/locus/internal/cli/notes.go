package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// ExplainQuery prints which fields of a query no record has, and which values it takes for missing because of their type. It is only
// a help: if it fails or takes longer than limit, nothing is printed and the command does not fail. It leaves out the notes in shown.
func (env *Env) ExplainQuery(ctx context.Context, db *client.DB, q client.Query, span client.Span, limit time.Duration, shown []string, opts ...client.RunOption) error {
	limited, cancel := env.WithHintTimeout(ctx, limit)
	defer cancel()
	if r, err := db.Query(limited, span, q, opts...); err == nil {
		for _, note := range slices.DeleteFunc(ProblemNotes(r), func(n string) bool { return slices.Contains(shown, n) }) {
			if _, err := fmt.Fprintln(env.Err, note); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// ProblemNotes returns what may be wrong with a query. r may be nil.
func ProblemNotes(r *client.QueryResult) []string {
	if r == nil {
		return nil
	}
	return slices.Concat(missingNotes(r.Missing), skippedNotes(r.Skipped), r.Notes)
}

// skippedNotes returns notes about values of the wrong type.
func skippedNotes(skipped []client.Skipped) (notes []string) {
	for _, x := range skipped {
		where := "1 record"
		if x.Records != 1 {
			where = output.Count(x.Records) + " records"
		}
		note := fmt.Sprintf("%s: in %s of the wrong type, treated as missing", x.Expression, where)
		if x.Reason != "" {
			note += ": " + x.Reason
		}
		notes = append(notes, note)
	}
	return notes
}

// missingNotes returns notes about fields that no record has. Fields that are explained by the same existing one share
// a note: "unit" and "price" may both come from unit-price.
func missingNotes(missing []client.MissingField) (notes []string) {
	for i, m := range missing {
		if m.Nearest != "" && slices.ContainsFunc(missing[:i], func(o client.MissingField) bool { return o.Nearest == m.Nearest }) {
			continue
		}
		names := m.Field
		for _, o := range missing[i+1:] {
			if m.Nearest != "" && o.Nearest == m.Nearest {
				names += " or " + o.Field
			}
		}
		note := "no record has a field " + names
		if m.Nearest != "" {
			note += "; did you mean " + m.Nearest + "?"
		}
		notes = append(notes, note)
	}
	return notes
}

// ReadText says how many records a query has read and taken.
func ReadText(r *client.QueryResult) string {
	text := output.Count(r.Records) + " records"
	switch {
	case r.Matched < r.Records:
		text += ", " + output.Count(r.Matched) + " of them fit"
	case r.Matched > r.Records:
		text += ", in " + output.Count(r.Matched) + " pairs with their partners"
	}
	return text
}

// StoreList returns a list of stores for JSON, which is never nil, and the line about them for the text output, which
// is empty if there are none.
func StoreList(stores []client.StoreID, line string) (list []uint64, text string) {
	for _, id := range stores {
		text += fmt.Sprintf(" s%d", id)
	}
	if text != "" {
		text = fmt.Sprintf(line, text)
	}
	return Numbers(stores), text
}

// Numbers returns ids for JSON, never nil.
func Numbers[ID ~uint64](ids []ID) []uint64 {
	return lists.Map(ids, func(id ID) uint64 { return uint64(id) })
}
