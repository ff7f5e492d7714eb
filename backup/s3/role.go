package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// role is a credentials.Provider that gets temporary credentials from STS. Each renewal reads its source or its token again,
// because those expire during a long backup too.
type role struct {
	credentials.Expiry
	client                   *http.Client
	server, region           string
	arn, session, externalID string
	seconds                  int                      // 0: the server's default
	source                   *credentials.Credentials // nil: tokenFile has a web identity
	tokenFile                string
}

// roleError is a failure to assume a role, which must not be mistaken for an answer about the bucket.
type roleError struct{ error }

func (e roleError) Unwrap() error { return e.error }

func (r *role) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(new(credentials.CredContext))
}

func (r *role) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	if r.source != nil {
		v, err = r.fromSource(cc)
	} else {
		v, err = r.fromToken(cmp.Or(cc.Context, context.Background()))
	}
	if err == nil && v.AccessKeyID == "" {
		err = errors.New("the answer has no credentials")
	}
	if err != nil {
		return v, roleError{fmt.Errorf("assuming the role %s at %s: %w", r.arn, r.server, err)}
	}
	r.SetExpiration(v.Expiration, credentials.DefaultExpiryWindow)
	return v, nil
}

func (r *role) fromSource(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := r.source.GetWithContext(cc)
	if err != nil {
		return keys, err
	}
	sts := credentials.STSAssumeRole{Client: r.client, STSEndpoint: r.server, Options: credentials.STSAssumeRoleOptions{
		AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, Location: r.region,
		RoleARN: r.arn, RoleSessionName: r.session, ExternalID: r.externalID, DurationSeconds: r.seconds,
	}}
	return sts.RetrieveWithCredContext(cc)
}

// fromToken sends the request itself, because credentials.STSWebIdentity can't name the session, which trust policies check.
func (r *role) fromToken(ctx context.Context) (v credentials.Value, err error) {
	token, err := os.ReadFile(r.tokenFile)
	if err != nil {
		return v, fmt.Errorf("web identity token: %w", err)
	}
	form := url.Values{
		"Action": {"AssumeRoleWithWebIdentity"}, "Version": {credentials.STSVersion},
		"RoleArn": {r.arn}, "RoleSessionName": {r.session}, "WebIdentityToken": {strings.TrimSpace(string(token))},
	}
	if r.seconds > 0 {
		form.Set("DurationSeconds", strconv.Itoa(r.seconds))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.server, strings.NewReader(form.Encode()))
	if err != nil {
		return v, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := r.client.Do(req)
	if err != nil {
		return v, err
	}
	defer resp.Body.Close()
	body := xml.NewDecoder(io.LimitReader(resp.Body, maxAnswer))
	if resp.StatusCode != http.StatusOK {
		var refusal credentials.ErrorResponse
		if body.Decode(&refusal) != nil {
			return v, errors.New(resp.Status)
		}
		return v, refusal
	}
	var answer credentials.AssumeRoleWithWebIdentityResponse
	err = body.Decode(&answer)
	c := answer.Result.Credentials
	return credentials.Value{
		AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey, SessionToken: c.SessionToken, Expiration: c.Expiration, SignerType: credentials.SignatureV4,
	}, err
}
