package dump

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.mongodb.org/mongo-driver/v2/bson"
)

// document returns the BSON of names and values.
func document(t *testing.T, fields ...any) string {
	t.Helper()
	var d bson.D
	for i := 0; i < len(fields); i += 2 {
		d = append(d, bson.E{Key: fields[i].(string), Value: fields[i+1]})
	}
	b, err := bson.Marshal(d)
	require.NoError(t, err)
	return string(b)
}

// TestMongo: all forms of the collection in testdata/source.json give the same records.
func TestMongo(t *testing.T) {
	want := map[string]string{
		"65a1b2c3d4e5f60718293a4b": `{"_id":{"$oid":"65a1b2c3d4e5f60718293a4b"},"long":9223372036854775807,` +
			`"price":1234567890123456789012345678.901230,"n":7,"ratio":2.0,"huge":1.5E+300,"nan":{"$numberDouble":"NaN"},` +
			`"inf":{"$numberDecimal":"-Infinity"},"at":{"$date":"2024-02-29T00:00:00.120Z"},"born":{"$date":"1969-12-31T00:00:00.000Z"},` +
			`"bytes":{"$binary":{"base64":"AP8=","subType":"00"}},"re":{"$regularExpression":{"pattern":"^a","options":"i"}},` +
			`"ts":{"$timestamp":{"t":1,"i":2}},"text":"é😀\n\u0000<\\ufffd {\"$numberInt\":\"1\"}","list":[-9007199254740993,null,true,{"a":[]}]}`,
		"name":                                 `{"_id":"name","n":1}`,
		"9007199254740993":                     `{"_id":9007199254740993,"n":2}`,
		"5":                                    `{"_id":5.0,"n":3}`,
		"01234567-89ab-cdef-0123-456789abcdef": `{"_id":{"$binary":{"base64":"ASNFZ4mrze8BI0VniavN7w==","subType":"04"}},"n":4}`,
		`{"town":"Ulm","no":1}`:                `{"_id":{"town":"Ulm","no":1},"n":5}`,
		"0.1":                                  `{"_id":{"$numberDecimal":"0.1"},"n":6}`,
		`""`:                                   `{"_id":"","n":8}`,
	}
	for name, format := range map[string]Format{
		"source.json": MongoExport, "mongo-relaxed.json": MongoExport, "mongo-canonical.json": MongoExport,
		"mongo-array.json": MongoExport, "mongo.bson": MongoDump,
	} {
		require.Equal(t, want, mustRead(t, fixture(t, name), Options{Format: format}).values, name)
	}
}

func TestMongoKeys(t *testing.T) {
	const dump = `{"n":{"_id":0},"_id":1} {"_id":"1"} {"_id":{"$date":{"$numberLong":"300000000000000"}}}`
	require.Equal(t, map[string]string{
		`1`: `{"n":{"_id":0},"_id":1}`, `"1"`: `{"_id":"1"}`,
		`{"$date":{"$numberLong":"300000000000000"}}`: `{"_id":{"$date":{"$numberLong":"300000000000000"}}}`,
	}, mustRead(t, dump, Options{Format: MongoExport, Keys: JSONKeys}).values)
	refused(t, `{"a":1}`, Options{Format: MongoExport}, "record 1: the document has no field _id: --key")

	id := Identity{idField}
	require.Equal(t, `_id 1 and _id "1"`, id.Conflict([]byte(`{"_id":1}`), []byte(`{"_id":"1"}`)))
	require.Empty(t, id.Conflict([]byte(`{"_id":"<","n":1}`), []byte(`{"n":2, "_id": "\u003c"}`)))
	require.Empty(t, id.Conflict([]byte(`{"_id":1}`), []byte(`plain text`)))
}

func TestBadBSON(t *testing.T) {
	deep := bson.A{}
	for range maxLevels {
		deep = bson.A{deep}
	}
	got := mustRead(t, document(t, "_id", 1, "v", bson.A{"\xff"})+document(t, "_id", 2, "v", deep)+document(t, "_id", 3), Options{Format: MongoDump})
	require.Equal(t, []string{`1 1: field "0" is not valid UTF-8, which JSON requires`, "2 2: it is nested more than 250 levels deep"}, got.unfit)
	require.Equal(t, map[string]string{"3": `{"_id":3}`}, got.values)
	refused(t, fixture(t, "mongo-relaxed.json"), Options{Format: MongoDump}, "JSON needs --format mongoexport")
}

// TestLegacyJSON: older versions of mongoexport write these forms, which were stored as they were.
func TestLegacyJSON(t *testing.T) {
	const uuid = `{"$binary":{"base64":"ASNFZ4mrze8BI0VniavN7w==","subType":"04"}}`
	for legacy, want := range map[string]string{
		`{"$date":1439488954000}`:                             `{"$date":"2015-08-13T18:02:34.000Z"}`,
		`{ "$date" : -1 }`:                                    `{"$date":"1969-12-31T23:59:59.999Z"}`,
		`{"$date":{"$numberLong":1439488954000}}`:             `{"$date":"2015-08-13T18:02:34.000Z"}`,
		`{"$date":300000000000000}`:                           `{"$date":{"$numberLong":"300000000000000"}}`,
		`{"$date":"2015-08-13T20:02:34.000+0200"}`:            `{"$date":"2015-08-13T18:02:34.000Z"}`,
		`[{"$numberLong":9007199254740993},{"$numberInt":5}]`: `[9007199254740993,5]`,
		`{"$binary":"ASNFZ4mrze8BI0VniavN7w==","$type":"04"}`: uuid,
		`{"$binary":"AP8=","$type":"0"}`:                      `{"$binary":{"base64":"AP8=","subType":"00"}}`,
		`{"$date":5,"n":1}`:                                   `{"$date":5,"n":1}`,
		`{"$numberLong":null}`:                                `{"$numberLong":null}`,
	} {
		got := mustRead(t, `{"_id":1,"v":`+legacy+`}`, Options{Format: MongoExport})
		require.Equal(t, map[string]string{"1": `{"_id":1,"v":` + want + `}`}, got.values)
	}
	got := mustRead(t, `{"_id":{"$binary":"ASNFZ4mrze8BI0VniavN7w==","$type":"04"}}`, Options{Format: MongoExport})
	require.Equal(t, map[string]string{"01234567-89ab-cdef-0123-456789abcdef": `{"_id":` + uuid + `}`}, got.values)
}

// TestTimeSeries: mongodump writes the internal buckets of a time series, each of which was imported as one record.
func TestTimeSeries(t *testing.T) {
	bounds := bson.D{{Key: "c", Value: 20}}
	control := bson.D{{Key: "version", Value: 2}, {Key: "min", Value: bounds}, {Key: "max", Value: bounds}}
	data := bson.D{{Key: "c", Value: bson.Binary{Subtype: 7, Data: []byte{0}}}}
	refused(t, document(t, "_id", 1, "control", control, "meta", "a", "data", data), Options{Format: MongoDump}, "with mongoexport")
	similar := document(t, "_id", 1, "control", control[:1], "data", data) + document(t, "_id", 2, "control", control)
	require.Len(t, mustRead(t, similar, Options{Format: MongoDump}).values, 2)
}
