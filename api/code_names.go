package api

import "strconv"

var codeNames = map[Code]string{
	CodeInternal: "internal", CodeInvalidArgument: "invalid_argument", CodeNotFound: "not_found",
	CodeNotOneGroup: "not_one_group", CodeSessionExpired: "session_expired", CodePermission: "permission",
	CodeFuelExhausted: "fuel_exhausted", CodeAmbiguous: "ambiguous", CodeConditionFailed: "condition_failed",
	CodeOverloaded: "overloaded", CodeTimestampUnavailable: "timestamp_unavailable", CodeSpanUnavailable: "span_unavailable",
	CodeLimit: "limit", CodeFunction: "function", CodeFunctionNotFound: "function_not_found",
	CodeRangeNotFound: "range_not_found", CodeEpochMismatch: "epoch_mismatch", CodeNotLeaseholder: "not_leaseholder",
	CodeKeyspaceNotFound: "keyspace_not_found", CodeKeyspaceExists: "keyspace_exists", CodeClusterMismatch: "cluster_mismatch",
	CodeClockOffset: "clock_offset", CodeUnavailable: "unavailable", CodeResultNotKept: "result_not_kept",
	CodeNotDriver: "not_driver", CodeDeadline: "deadline", CodeRetry: "retry", CodeDiskFull: "disk_full",
	CodeContinuation: "continuation", CodeJobExists: "job_exists", CodeJobNotFound: "job_not_found",
	CodeConflict: "conflict", CodeUserExists: "user_exists", CodeUserNotFound: "user_not_found", CodeKeyReused: "key_reused",
	CodeKeyExpired: "key_expired",
}

// Name returns the name of a code in logs and traces, such as "not_leaseholder", or its number if it is unknown. Unlike the
// message of an error, it contains no keys or values.
func (c Code) Name() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return strconv.FormatUint(uint64(c), 10)
}
