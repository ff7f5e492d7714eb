package txops

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
)

func enqueue(tx txn.Tx, o *Op) (json.RawMessage, error) {
	payload := []byte(o.Payload)
	switch {
	case (o.Payload == nil) == (o.PayloadBase64 == nil):
		return nil, invalid(`%s needs either "payload" or "payload_base64"`, o.Op)
	case o.Payload == nil:
		payload = o.PayloadBase64
	case o.Payload[0] == '"':
		if text, ok := rawjson.Verbatim(o.Payload); ok {
			payload = text
			break
		}
		var text string
		if err := exactjson.Unmarshal(o.Payload, &text); err != nil {
			return nil, invalid(`the field "payload": %v`, err)
		}
		payload = []byte(text)
	}
	delay, err := parseDuration("delay", o.Delay)
	if err != nil {
		return nil, err
	}
	job := queuefmt.NewJob(time.Now(), delay)
	return []byte(`{"id":"` + job.ID.String() + `"}`), queuefmt.EnqueueTx(tx, o.Keyspace, o.Queue, job, payload)
}

func acknowledge(tx txn.Tx, o *Op) (json.RawMessage, error) {
	id, token, err := queuefmt.ParseReceipt(o.Receipt)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return nil, queuefmt.AckTx(tx, o.Keyspace, o.Queue, id.String(), token)
}

func require(tx txn.Tx, o *Op) (json.RawMessage, error) {
	token, err := strconv.ParseUint(o.Token, 10, 64)
	if err != nil {
		return nil, invalid("%.64q is not a fencing token, which is a decimal number", o.Token)
	}
	return nil, lockqueue.Require(tx, o.Keyspace, o.Lock, token)
}

// parseDuration returns 0 if a field is absent.
func parseDuration(field, text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := duration.Parse(text)
	if err != nil {
		return 0, invalid("the field %q: %v", field, err)
	}
	return d, nil
}
