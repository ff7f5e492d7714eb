package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// credentials returns the first of: the keys of the environment, its web identity, and the credentials of the profile. A
// profile that is selected by name and has credentials comes before the web identity, which EKS sets for a whole pod.
func (s settings) credentials(client *http.Client) (*credentials.Credentials, error) {
	if env("AWS_ACCESS_KEY_ID").set() || env("AWS_SECRET_ACCESS_KEY").set() {
		return envKeys()
	}
	if token := env("AWS_WEB_IDENTITY_TOKEN_FILE"); token.set() && (s.name == "default" || !s.hasCredentials()) {
		if !env("AWS_ROLE_ARN").set() {
			return nil, errors.New("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")
		}
		return s.assume(&role{client: client, arn: env("AWS_ROLE_ARN").value, session: env("AWS_ROLE_SESSION_NAME").value, tokenFile: token.value})
	}
	if s.hasCredentials() {
		return s.ofProfile(s.profile, client, nil)
	}
	unsupported := cmp.Or(env("AWS_CONTAINER_CREDENTIALS_FULL_URI").source, env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").source, "the role of an EC2 instance")
	return nil, fmt.Errorf("there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE "+
		"(profile %q has none, and %s is not supported)", s.name, unsupported)
}

func envKeys() (*credentials.Credentials, error) {
	if !env("AWS_ACCESS_KEY_ID").set() || !env("AWS_SECRET_ACCESS_KEY").set() {
		return nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must both be set")
	}
	return credentials.NewEnvAWS(), nil
}

func (p profile) hasCredentials() bool {
	return slices.ContainsFunc([]string{
		"aws_access_key_id", "aws_secret_access_key", "role_arn", "web_identity_token_file", "credential_process", "sso_session", "sso_start_url", "login_session",
	}, func(name string) bool { return p.get(name).set() })
}

// ofProfile returns the credentials of a profile. chain has the profiles whose source_profile has led to it.
func (s settings) ofProfile(p profile, client *http.Client, chain []string) (_ *credentials.Credentials, err error) {
	if !p.get("role_arn").set() || len(chain) > 0 && p.get("aws_access_key_id").set() {
		return p.ownCredentials(client)
	}
	r := &role{
		client: client, arn: p.get("role_arn").value, session: p.get("role_session_name").value,
		externalID: p.get("external_id").value, tokenFile: p.get("web_identity_token_file").value,
	}
	if d := p.get("duration_seconds"); d.set() {
		if r.seconds, err = strconv.Atoi(d.value); err != nil || r.seconds <= 0 {
			return nil, fmt.Errorf("%s is not a positive number", d.source)
		}
	}
	switch source, unsupported := p.get("source_profile"), cmp.Or(p.get("mfa_serial"), p.get("credential_source")); {
	case unsupported.set():
		err = notSupported(unsupported)
	case slices.Contains(chain, p.name):
		err = fmt.Errorf("%s leads back to that profile", source.source)
	case source.set():
		r.source, err = s.ofSource(source.value, client, append(chain, p.name))
	case r.tokenFile == "":
		err = fmt.Errorf("%s needs source_profile or web_identity_token_file", p.get("role_arn").source)
	}
	if err != nil {
		return nil, err
	}
	return s.assume(r)
}

func (s settings) ofSource(name string, client *http.Client, chain []string) (*credentials.Credentials, error) {
	p, err := s.files.profile(name)
	if err != nil {
		return nil, err
	}
	if e := p.endpoint("s3"); e.set() && !s.endpoint("s3").set() { // its keys are not meant for Amazon
		return nil, fmt.Errorf("%s is not inherited: set it in profile %q too", e.source, s.name)
	}
	return s.ofProfile(p, client, chain)
}

// ownCredentials returns the keys of a profile, or those of its SSO login or its credential_process.
func (p profile) ownCredentials(client *http.Client) (*credentials.Credentials, error) {
	source := cmp.Or(p.get("aws_access_key_id"), p.get("sso_role_name"), p.get("credential_process"))
	if portal := cmp.Or(env("AWS_ENDPOINT_URL_SSO"), p.get("sso.endpoint_url")); portal.set() && source.set() && source == p.get("sso_role_name") {
		return nil, notSupported(portal)
	}
	keys := credentials.NewFileAWSCredentials("", p.name)
	if source == p.get("credential_process") && word.MatchString(source.value) {
		keys = credentials.New(&process{command: source.value})
	}
	switch found, err := keys.GetWithContext(&credentials.CredContext{Client: client}); {
	case err != nil:
		return nil, fmt.Errorf("no credentials from %s: %w", cmp.Or(source.source, "profile "+strconv.Quote(p.name)), err)
	case found.AccessKeyID != "":
		return keys, nil
	case p.get("login_session").set():
		return nil, notSupported(p.get("login_session"))
	}
	return nil, fmt.Errorf("profile %q yields no access key, and has no role_arn", p.name)
}

func notSupported(s setting) error {
	return fmt.Errorf(`%s is not supported: put temporary credentials into the environment, for example with "aws configure export-credentials"`, s.source)
}

// assume completes a role. It is assumed by the first request.
func (s settings) assume(r *role) (*credentials.Credentials, error) {
	at, err := s.server("sts")
	if err != nil {
		return nil, err
	}
	r.server = at.String()
	r.region = cmp.Or(s.region(), "us-east-1")
	r.session = cmp.Or(r.session, "locus-backup")
	return credentials.New(r), nil
}
