package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"regexp"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// process gets credentials by running the command in the AWS setting credential_process. It uses no shell, because a
// container may have none.
type process struct {
	credentials.Expiry
	command   string
	permanent bool // the keys have no expiration
}

// A word of the command ends at white space, except inside single or double quotes.
var (
	quoted = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
	word   = regexp.MustCompile(`(` + quoted.String() + `|\S)+`)
)

func (p *process) IsExpired() bool { return !p.permanent && p.Expiry.IsExpired() }

func (p *process) Retrieve() (credentials.Value, error) {
	return p.RetrieveWithCredContext(new(credentials.CredContext))
}

func (p *process) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	// Split the command into words, and remove their quotes.
	args := word.FindAllString(p.command, -1)
	for i, arg := range args {
		args[i] = quoted.ReplaceAllString(arg, "$1$2")
	}

	out, err := exec.CommandContext(cmp.Or(cc.Context, context.Background()), args[0], args[1:]...).Output()
	if err != nil {
		return v, err
	}

	// The error of the JSON parser is not passed on, because it may quote a secret.
	if json.Unmarshal(out, &v) != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, errors.New(
			"the command's output is not JSON with AccessKeyId, SecretAccessKey and an optional Expiration")
	}
	v.SignerType = credentials.SignatureV4
	p.permanent = v.Expiration.IsZero()
	p.SetExpiration(v.Expiration, credentials.DefaultExpiryWindow)
	return v, nil
}
