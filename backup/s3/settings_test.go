package s3

import (
	"crypto/sha1"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup/s3/s3test"
)

const staticKeys = "aws_access_key_id = id\naws_secret_access_key = password\n"

// configure replaces all settings by a config file and variables of the form NAME=value.
func configure(t *testing.T, config string, variables ...string) {
	s3test.Isolate(t)
	writeSetting(t, "config", config)
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

// writeSetting writes a file in ~/.aws. REQUIRES: configure has replaced the home directory.
func writeSetting(t *testing.T, name, content string) (path string) {
	path = filepath.Join(os.Getenv("HOME"), ".aws", name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// TestProfiles: requests go to the server of the profile, are signed for its region, and trust its CA.
func TestProfiles(t *testing.T) {
	var signature atomic.Value
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signature.Store(r.Header.Get("Authorization"))
		succeed(w, r)
	}))
	defer server.Close()
	put := func() error {
		b, err := Open("s3://backups")
		require.NoError(t, err)
		require.Equal(t, server.Listener.Addr().String(), b.at)
		return b.Put(t.Context(), "a", []byte("x"))
	}
	for _, form := range []string{"endpoint_url = %s", "s3 =\n  endpoint_url = %s", "endpoint_url = unused\nservices = s\n[services s]\ns3 =\n  endpoint_url = %s"} {
		configure(t, "[profile r2]\nregion = auto\n"+fmt.Sprintf(form, server.URL), "AWS_PROFILE=r2")
		writeSetting(t, "credentials", "[r2]\n"+staticKeys)
		require.ErrorContains(t, put(), "AWS_CA_BUNDLE")
		t.Setenv("AWS_CA_BUNDLE", writeSetting(t, "ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
		require.NoError(t, put())
		require.Regexp(t, `=id/\d+/auto/s3`, signature.Load())
		t.Setenv("AWS_REGION", "other")
		t.Setenv("AWS_ACCESS_KEY_ID", "env")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "password")
		require.NoError(t, put())
		require.Regexp(t, `=env/\d+/other/s3`, signature.Load())
	}
}

func TestKeysInTheEnvironmentNeedNoProfile(t *testing.T) {
	configure(t, "", "AWS_PROFILE=absent", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=password", "AWS_ENDPOINT_URL=http://127.0.0.1:1")
	b, err := Open("s3://backups")
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:1", b.at)
}

// TestRefusedSettings: Open names the setting or the cause, and no secret. None of these cases makes a request.
func TestRefusedSettings(t *testing.T) {
	const role = "role_arn = r\nsource_profile = base\n[profile base]\n" + staticKeys
	for want, c := range map[string][]string{
		`no profile "typo"`:                   {"", "AWS_PROFILE=typo"},
		"must be named [profile r2]":          {"[r2]\nendpoint_url = x", "AWS_PROFILE=r2"},
		"neither [section] nor":               {"password"},
		"[services s]":                        {"services = s"},
		"endpoint_url of profile":             {"endpoint_url = x"},
		"use_fips_endpoint":                   {"use_fips_endpoint = true"},
		"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": {"endpoint_url = http://127.0.0.1", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true"},
		"has no PEM certificate":              {"ca_bundle = " + os.DevNull},
		"mfa_serial":                          {"mfa_serial = m\n" + role},
		"credential_source":                   {"role_arn = r\ncredential_source = Ec2InstanceMetadata"},
		"login_session":                       {"login_session = s"},
		"needs source_profile":                {"role_arn = r\n" + staticKeys},
		"leads back":                          {"role_arn = r\nsource_profile = default"},
		"is not inherited":                    {role + "endpoint_url = http://127.0.0.1"},
		"set AWS_ENDPOINT_URL_STS":            {role, "AWS_ENDPOINT_URL_S3=http://127.0.0.1"},
		"needs AWS_ROLE_ARN":                  {"", "AWS_WEB_IDENTITY_TOKEN_FILE=f"},
		"FULL_URI is not supported":           {"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=x"},
		"SSO token is expired":                {"sso_session = s\nsso_account_id = 1\nsso_role_name = r"},
		`credential_process of profile "default": exit status 1`: {"credential_process = false x"},
	} {
		configure(t, "[default]\n"+c[0], c[1:]...)
		writeSetting(t, fmt.Sprintf("sso/cache/%x.json", sha1.Sum([]byte("s"))), `{"expiresAt": "2001-01-01T00:00:00Z"}`)
		_, err := Open("s3://backups")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "password")
	}
}

// TestRoles assumes a role with a web identity, and a second one with the first. The server's credentials expire at once, and
// their session token tells how they were obtained.
func TestRoles(t *testing.T) {
	var used atomic.Value
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const namespace = `xmlns="https://sts.amazonaws.com/doc/2011-06-15/"`
		switch proof := r.Header.Get("X-Amz-Security-Token") + r.FormValue("WebIdentityToken"); {
		case requests.Add(1) == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.Method != http.MethodPost:
			used.Store(proof)
			succeed(w, r)
		case proof == "old":
			http.Error(w, "<ErrorResponse "+namespace+"><Error><Message>Token expired</Message></Error></ErrorResponse>", http.StatusBadRequest)
		default:
			fmt.Fprintf(w, "<%[1]sResponse "+namespace+"><%[1]sResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"+
				"<SessionToken>%s,%s/%s/%s</SessionToken><Expiration>2001-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>",
				r.FormValue("Action"), proof, r.FormValue("RoleArn"), r.FormValue("RoleSessionName"), r.FormValue("ExternalId"))
		}
	}))
	defer server.Close()
	for name, want := range map[string]string{"": ",pod/nightly/", "chained": ",first/locus-backup/,second/me/7"} {
		configure(t, "", "AWS_ENDPOINT_URL="+server.URL, "AWS_REGION=r", "AWS_ROLE_ARN=pod", "AWS_ROLE_SESSION_NAME=nightly", "AWS_PROFILE="+name)
		file := writeSetting(t, "token", "old")
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", file)
		writeSetting(t, "config", "[profile chained]\nrole_arn = second\nrole_session_name = me\nexternal_id = 7\nsource_profile = web\n"+
			"[profile web]\nrole_arn = first\nweb_identity_token_file = "+file)
		b, err := Open("s3://backups")
		require.NoError(t, err)
		require.Regexp(t, "^assuming the role .*Token expired", b.Put(t.Context(), "a", nil))
		for _, token := range []string{"new", "rotated"} {
			writeSetting(t, "token", token+"\n")
			require.NoError(t, b.Put(t.Context(), "a", nil))
			require.Equal(t, token+want, used.Load())
		}
		require.NoError(t, os.Remove(file))
		err = b.Remove(t.Context(), []string{"a"})
		require.ErrorContains(t, err, "web identity token")
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
}

// The command may have no arguments and a quoted path. It runs again only when its keys have expired.
func TestCredentialProcess(t *testing.T) {
	var signature atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signature.Store(r.Header.Get("Authorization"))
		succeed(w, r)
	}))
	defer server.Close()
	for _, c := range []struct{ name, command, expiration, runs string }{
		{"keys", `%s`, "", `^0:\n$`},
		{"my keys", `"%s"`, `, "Expiration": "2200-01-01T00:00:00Z"`, `^0:\n$`},
		{"my keys", `"%s" --user='a b' "c"`, "", `^2:--user=a b\n$`},
		{"keys", `%s x`, `, "Expiration": "2001-01-01T00:00:00Z"`, `^(1:x\n){3,}$`},
	} {
		configure(t, "", "AWS_ENDPOINT_URL="+server.URL)
		path := writeSetting(t, c.name, `#!/bin/sh
echo "$#:$1" >> "$0.runs"
echo '{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "password"`+c.expiration+"}'")
		require.NoError(t, os.Chmod(path, 0o700))
		writeSetting(t, "config", "[default]\nregion = 'r'\ncredential_process = "+fmt.Sprintf(c.command, path))
		b, err := Open("s3://backups")
		require.NoError(t, err, c.command)
		for range 2 {
			require.NoError(t, b.Put(t.Context(), "a", nil))
		}
		require.Regexp(t, `=id/\d+/r/s3`, signature.Load())
		runs, err := os.ReadFile(path + ".runs")
		require.NoError(t, err)
		require.Regexp(t, c.runs, string(runs), c.command)
	}
}

func TestListAfterSendsStartAfter(t *testing.T) {
	var after atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after.Store(r.FormValue("start-after"))
		fmt.Fprint(w, "<ListBucketResult/>")
	}))
	defer server.Close()
	configure(t, "[default]\n"+staticKeys, "AWS_ENDPOINT_URL="+server.URL, "AWS_REGION=r")
	b, err := Open("s3://backups/locus")
	require.NoError(t, err)
	_, err = b.ListAfter(t.Context(), "hour", "0a")
	require.NoError(t, err)
	require.Equal(t, "locus/hour/0a", after.Load())
}
