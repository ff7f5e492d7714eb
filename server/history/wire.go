package history

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// ToProto returns the message with some samples, for sending at a time.
func ToProto(samples []Sample, now time.Time) *locuspb.HistoryResponse {
	m := &locuspb.HistoryResponse{}
	for _, s := range samples {
		m.Samples = append(m.Samples, &locuspb.HistorySample{
			AgeMs: now.Sub(s.End).Milliseconds(), LengthMs: s.Length.Milliseconds(), Requests: s.Requests,
			P50Us: s.P50.Microseconds(), P99Us: s.P99.Microseconds(), StalledMs: s.Stalled.Milliseconds(),
			DiskBytes: s.DiskBytes, MemoryBytes: s.MemoryBytes,
		})
	}
	return m
}

// FromProto returns the samples of a message that was received at a time.
func FromProto(m *locuspb.HistoryResponse, now time.Time) (samples []Sample) {
	const ms, us = time.Millisecond, time.Microsecond
	for _, s := range m.GetSamples() {
		samples = append(samples, Sample{
			End: now.Add(-time.Duration(s.AgeMs) * ms), Length: time.Duration(s.LengthMs) * ms, Requests: s.Requests,
			P50: time.Duration(s.P50Us) * us, P99: time.Duration(s.P99Us) * us, Stalled: time.Duration(s.StalledMs) * ms,
			DiskBytes: s.DiskBytes, MemoryBytes: s.MemoryBytes,
		})
	}
	return samples
}
