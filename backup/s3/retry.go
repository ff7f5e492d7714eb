package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// patience is how long an operation is retried after its first failure.
	patience = 5 * time.Minute
	// firstPatience applies until a server has answered, because its address is more likely to be wrong.
	firstPatience = 3 * time.Second

	firstPause   = 200 * time.Millisecond
	longestPause = 15 * time.Second
)

// transientError is a failure that another attempt may not have.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

// retry repeats an idempotent operation while it fails transiently, and returns its explained error.
func (b *Bucket) retry(ctx context.Context, attempt func(*minio.Client) error) error {
	err := b.inRegion(attempt)
	failed := time.Now()
	for pauses := (retry.Backoff{First: firstPause, Longest: longestPause}); transient(err); {
		if waited := time.Since(failed); waited > patience {
			return fmt.Errorf("%w (retried for %s)", b.explain(err), patience)
		} else if waited > firstPatience && !b.transport.answered.Load() {
			break
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
		err = b.inRegion(attempt)
	}
	return b.explain(err)
}

// transientCodes are the errors of S3 and STS that pass, although their HTTP status does not say so.
var transientCodes = []string{
	"ConditionalRequestConflict", "OperationAborted", "RequestTimeout", "InternalError", "SlowDown",
	"Throttling", "ThrottlingException", "RequestLimitExceeded", "RequestThrottled", "IDPCommunicationError",
}

func transient(err error) bool {
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch) {
		return false
	}
	if refusal, ok := errors.AsType[credentials.ErrorResponse](err); ok {
		return slices.Contains(transientCodes, refusal.STSError.Code)
	}
	return errors.As(err, new(transientError)) || errors.As(err, new(*url.Error)) || slices.Contains(transientCodes, minio.ToErrorResponse(err).Code)
}
