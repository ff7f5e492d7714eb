package api

import "encoding/json"

// Built-in functions, which every node has, for queries. Their arguments and results are JSON. FunctionQuery is a
// range function from a Query to a QueryResult. FunctionSelect is a map function from a Query to rows.
// FunctionDescribe is a range function from a Describe to a description of the records (internal/record/profile).
const (
	FunctionQuery    = "locus.query"
	FunctionSelect   = "locus.select"
	FunctionDescribe = "locus.describe"
)

// Describe is the argument of FunctionDescribe.
type Describe struct {
	Delimiter string `json:"delimiter"` // the byte that separates the parts of keys
}

// Query is the argument of FunctionQuery and FunctionSelect; client.Query describes its fields. Lists may also be
// given as one string with commas. Nodes refuse a query with a field that they don't know, so a client must be able to do
// without a new field while the cluster has nodes of earlier versions.
type Query struct {
	Where      string   `json:"where,omitempty"`
	GroupBy    []string `json:"group_by,omitempty"`
	Aggregates []string `json:"aggregates,omitempty"`
	By         string   `json:"by,omitempty"`
	Top        int      `json:"top,omitempty"`
	Select     []string `json:"select,omitempty"`
	Key        string   `json:"key,omitempty"`
	Delimiter  string   `json:"delimiter,omitempty"`
	Layout     string   `json:"layout,omitempty"`
	Having     string   `json:"having,omitempty"`
	Offset     int      `json:"offset,omitempty"`
	// Notes asks for Missing, Notes and QuerySkipped.Reason in the result. While the cluster has nodes of versions
	// without this field, a query with it may fail with *FunctionError.
	Notes bool `json:"notes,omitempty"`
	// ExactDecimals says that arithmetic on decimal constants is exact. The coordinator sets it once all nodes support
	// it, so clients need not.
	ExactDecimals bool `json:"exact_decimals,omitempty"`
	// Types has the types of a table's key and index fields, by their names. The coordinator sets it from cluster version 16
	// on, and ignores what a client sends.
	Types map[string]string `json:"types,omitempty"`
}

// QueryResult is the result of FunctionQuery; client.QueryResult describes its fields. A row has a cell per column: a
// JSON scalar, a QueryBytes for a text that is not UTF-8, or a QueryTopValues.
type QueryResult struct {
	Columns []QueryColumn       `json:"columns"`
	Rows    [][]json.RawMessage `json:"rows"`
	Records uint64              `json:"records"`
	Matched uint64              `json:"matched"`
	Groups  uint64              `json:"groups"`
	Skipped []QuerySkipped      `json:"skipped,omitempty"`
	Missing []QueryMissing      `json:"missing,omitempty"`
	Notes   []string            `json:"notes,omitempty"` // hints about unexpected results, as sentences
	// Narrowed confirms that Having or Offset was applied. Nodes of the first release ignore fields that they don't know.
	Narrowed bool `json:"narrowed,omitempty"`
}

// QueryMissing is a field that the query names but that no record has, whether Where selects the record or not.
type QueryMissing struct {
	Field   string `json:"field"`
	Nearest string `json:"nearest,omitempty"` // a similar field that exists, as expressions write it; empty: there is none
}

// QueryColumn describes a column. If its values are approximate, one of the errors is above 0.
type QueryColumn struct {
	Name          string  `json:"name"`
	Group         bool    `json:"group,omitempty"`
	RelativeError float64 `json:"relative_error,omitempty"`
	StandardError float64 `json:"standard_error,omitempty"`
	CountError    float64 `json:"count_error,omitempty"`
}

// QueryTopValues is the result of topk(x, k): values, the most frequent first, whose counts are too small by at most
// Error.
type QueryTopValues struct {
	Values []QueryFrequency `json:"values"`
	Error  uint64           `json:"error"`
}

// QueryFrequency is a value, in the format of a cell, and how often it occurred.
type QueryFrequency struct {
	Value json.RawMessage `json:"value"`
	Count uint64          `json:"count"`
}

// QuerySkipped says in how many records an expression found a value of the wrong type.
type QuerySkipped struct {
	Expression string `json:"expression"`
	Records    uint64 `json:"records"`
	Reason     string `json:"reason,omitempty"` // describes the first such value
}

// QueryBytes is a text that is not UTF-8.
type QueryBytes struct {
	Base64 []byte `json:"base64"`
}
