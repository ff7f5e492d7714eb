package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// sharedFiles are the config and credentials files of AWS.
type sharedFiles struct{ config, credentials *ini.File }

// profile has the settings of one profile from both files. A nested setting has a name like "s3.endpoint_url".
type profile struct {
	name   string
	values map[string]string
}

func readSharedFiles() (sharedFiles, error) {
	config, err1 := readSharedFile("AWS_CONFIG_FILE", "config")
	credentials, err2 := readSharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	return sharedFiles{config, credentials}, errors.Join(err1, err2)
}

// readSharedFile returns an empty file if there is none, and with an error.
func readSharedFile(variable, name string) (*ini.File, error) {
	path := os.Getenv(variable)
	if path == "" {
		home, err := os.UserHomeDir()
		path = filepath.Join(home, ".aws", name)
		if err == nil {
			_, err = os.Stat(path)
		}
		if err != nil { // a service may have no home, or no access to it
			return ini.Empty(), nil
		}
	}
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return ini.Empty(), err
	}
	f, err := ini.LoadSources(ini.LoadOptions{
		AllowNestedValues: true, InsensitiveKeys: true, SpaceBeforeInlineComment: true, PreserveSurroundedQuote: true,
	}, content)
	if err != nil { // it quotes the line, which may have a secret
		return ini.Empty(), fmt.Errorf("%s has a line that is neither [section] nor name = value", path)
	}
	return f, nil
}

var errNoProfile = errors.New("the AWS config and credentials files have no profile")

// profile returns a profile. Only "default" need not exist.
func (f sharedFiles) profile(name string) (profile, error) {
	p := profile{name, map[string]string{}}
	found := p.add(f.config, "profile "+name)
	if !found && p.add(f.config, name) && name != "default" {
		return p, fmt.Errorf("the section [%s] of the AWS config file must be named [profile %[1]s]", name)
	}
	if !p.add(f.credentials, name) && !found && name != "default" {
		return p, fmt.Errorf("%w %q", errNoProfile, name)
	}
	if services := p.values["services"]; services != "" && !p.add(f.config, "services "+services) {
		return p, fmt.Errorf("profile %q refers to [services %s], which the AWS config file does not have", name, services)
	}
	return p, nil
}

// add copies the settings of a section, and reports whether it exists.
func (p profile) add(f *ini.File, section string) bool {
	s, err := f.GetSection(section)
	if err != nil {
		return false
	}
	for _, k := range s.Keys() {
		p.values[k.Name()] = k.Value()
		if k.Name() != "credential_process" { // there, quotes keep a path with spaces together
			p.values[k.Name()] = strings.Trim(k.Value(), `"'`)
		}
		for _, line := range k.NestedValues() {
			name, value, _ := strings.Cut(line, "=")
			p.values[k.Name()+"."+strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return true
}

// setting is a value, and where it comes from, for errors. The zero value is one that is not set.
type setting struct{ value, source string }

func (s setting) set() bool { return s.value != "" }
func (s setting) on() bool  { return strings.EqualFold(s.value, "true") }

func env(name string) setting {
	if value := os.Getenv(name); value != "" {
		return setting{value, name}
	}
	return setting{}
}

func (p profile) get(name string) setting {
	if value := p.values[name]; value != "" {
		return setting{value, fmt.Sprintf("%s of profile %q", name, p.name)}
	}
	return setting{}
}
