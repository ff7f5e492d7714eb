package pending

import (
	"fmt"
	"iter"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Source yields the key records at the moment of a restore, for a span of their encoded keys and in that order.
type Source func(keys.Span) iter.Seq2[*locuspb.Change, error]

// Records yields the records of one kind that belong to a span of global keys.
func (s Source) Records(kind keyrecord.Kind, span keys.Span) iter.Seq2[*keyrecord.Record, error] {
	return s.decoded(keyrecord.KindSpan(kind, span))
}

func (s Source) decoded(span keys.Span) iter.Seq2[*keyrecord.Record, error] {
	return func(yield func(*keyrecord.Record, error) bool) {
		for c, err := range s(span) {
			var rec *keyrecord.Record
			if err == nil {
				rec, err = keyrecord.Decode(c.Key, c.Value)
			}
			if !yield(rec, err) || err != nil {
				return
			}
		}
	}
}

// Message is a record of an outbox with its decoded body.
type Message struct {
	Record *keyrecord.Record
	*locuspb.Message
}

// joinBytes bounds the messages that are in memory. The receipts are read once for each such batch. They are few, because
// ranges keep them for only a minute after a delivery.
var joinBytes = 32 << 20

// Undelivered yields the messages from a span of global keys that have no receipt. Of a message whose parts were merged
// in part, it yields the rest (rule V1).
func Undelivered(s Source, from keys.Span) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		for outbox := keyrecord.KindSpan(keyrecord.Outbox, from); ; {
			batch, err := s.nextMessages(outbox)
			if err == nil && len(batch) > 0 {
				outbox.Start = keys.Next(batch[len(batch)-1].Record.EncodeKey())
				err = s.dropReceived(batch)
			}
			if err != nil {
				yield(Message{}, err)
			}
			if err != nil || len(batch) == 0 {
				return
			}
			for _, m := range batch {
				if m.Message != nil && !yield(m, nil) {
					return
				}
			}
		}
	}
}

// nextMessages returns the first messages in a span of encoded keys.
func (s Source) nextMessages(outbox keys.Span) (batch []Message, err error) {
	const overhead = 512 // of a decoded message and its entry in a map
	size := 0
	for rec, err := range s.decoded(outbox) {
		if err != nil {
			return nil, err
		}
		m := Message{rec, new(locuspb.Message)}
		if err := m.UnmarshalVT(rec.Body); err != nil {
			return nil, fmt.Errorf("message %x: %w", rec.ID, err)
		}
		batch = append(batch, m)
		if size += 2*rec.Stored + len(rec.Key) + overhead; size >= joinBytes {
			break
		}
	}
	return batch, nil
}

// dropReceived removes what has a receipt from some messages. Of a message that has taken effect, only the Record stays.
func (s Source) dropReceived(batch []Message) error {
	byReceipt := make(map[string]*Message, len(batch))
	for i, m := range batch {
		byReceipt[string(keyrecord.EncodeKey(keyrecord.Receipt, m.Key, m.Record.ID))] = &batch[i]
	}
	for c, err := range s(keyrecord.KindSpan(keyrecord.Receipt, keys.Span{})) {
		if err != nil {
			return err
		}
		m := byReceipt[string(c.Key)]
		if m == nil {
			continue
		}
		receipt, err := keyrecord.Decode(c.Key, c.Value)
		if err != nil {
			return err
		}
		if left := int(receipt.PartsLeft()); left == 0 || left >= len(m.Parts) {
			m.Message = nil
		} else {
			m.Parts = m.Parts[len(m.Parts)-left:]
			m.Key = m.Parts[0].Key
		}
	}
	return nil
}
