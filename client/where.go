package client

import "unicode/utf8"

// WhereOption is an option of jobs and of Keyspace.Watch. Where returns it.
type WhereOption struct{ expression string }

// Where selects the records for which an expression is true, as Query.Where takes it: `status == "old"`. A record for which
// the expression is null, or meets a value of the wrong type, is not selected. An invalid or empty expression is an
// *InvalidArgumentError. So is a second Where, and one with ByGroup. Params.Bind puts values into an expression.
//
// A job changes only the selected records, and evaluates each when it reaches it. It is refused if it would select
// records by a field that none of them has, unless that is written as value.NAME, or by comparing a date with strings
// of another form. A watch sees only the selected records: if a put makes a record stop matching, the watch delivers a
// Delete.
func Where(expression string) WhereOption { return WhereOption{expression} }

func (w WhereOption) applyJob(o *jobOptions)     { o.where = append(o.where, w.expression) }
func (w WhereOption) applyWatch(o *watchOptions) { o.where = append(o.where, w.expression) }

// oneCondition returns the expression of the only Where; "" if there is none.
func oneCondition(where []string) (string, error) {
	switch {
	case len(where) == 0:
		return "", nil
	case len(where) > 1:
		return "", &InvalidArgumentError{Reason: "where: there can be only one condition; join several by \"and\""}
	case where[0] == "": // it must not be taken for "all records"
		return "", &InvalidArgumentError{Reason: "where: the expression is empty"}
	case !utf8.ValidString(where[0]):
		return "", &InvalidArgumentError{Reason: "where: the expression is not UTF-8"}
	}
	return where[0], nil
}
