package tlsfiles

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Files are Paths whose content may change while a program runs. Changed files are taken when Current is called, so no
// goroutine is needed. A change that does harm is not taken, and the old content stays: a key that is not that of the
// certificate, a file that is half written, or a certificate of an authority that nobody trusts.
//
// The files may be symbolic links, or lie in a directory that is one, and all of them may be replaced at once, as
// Kubernetes does with secrets.
type Files struct {
	paths   Paths
	o       Options
	current atomic.Pointer[Set]
	problem atomic.Pointer[error] // why the files as they are can't be used; nil: they are used

	reading struct {
		sync.Mutex
		at       time.Time
		rotation *rotation // nil unless the CA is being replaced
		digest   string    // of the files when they were last read
		reported time.Time // when the problem was last reported; zero: not yet
	}
}

// Options say what a certificate has to be good for.
type Options struct {
	Uses []Use
	// Check refuses certificates for other reasons. May be nil.
	Check func(*x509.Certificate) error
	// Changed is called after changed files were taken, with nil, or with the reason why they can't be used, at once and
	// again every hour. It must not call Current. May be nil.
	Changed func(problem error)
}

// Use is one use of a certificate, in which others have to accept it.
type Use struct {
	By    string // who has to accept it, for the error
	Usage x509.ExtKeyUsage
	Host  string // the name that it must be valid for; empty: any
}

// pause is the shortest time between two readings, so that many new connections don't read the files again and again.
const pause = time.Second

// repeat is the time after which a problem that lasts is reported again.
const repeat = time.Hour

// Open reads the files. Files that others will refuse are no error at this point: see Faults.
func Open(p Paths, o Options) (*Files, error) {
	f := &Files{paths: p, o: o}
	f.reading.digest, f.reading.at = p.digest(), time.Now()
	s, err := p.Read()
	if err == nil && s.Certificate != nil && o.Check != nil {
		err = o.Check(s.Certificate.Leaf)
	}
	if err != nil {
		return nil, err
	}
	f.current.Store(s)
	return f, nil
}

// Current returns the content of the files, at most a second old. While another call reads them, it does not wait.
func (f *Files) Current() *Set {
	if f.reading.TryLock() {
		if time.Since(f.reading.at) >= pause {
			f.read()
			f.reading.at = time.Now()
		}
		f.reading.Unlock()
	}
	return f.current.Load()
}

// Problem returns why the files as they are can't be used, and older content is; nil if they are used.
func (f *Files) Problem() error {
	if p := f.problem.Load(); p != nil {
		return *p
	}
	return nil
}

// read takes the files if they have changed. REQUIRES: f.reading is locked.
func (f *Files) read() {
	digest := f.paths.digest()
	same := digest == f.reading.digest
	if digest == "" || same && f.Problem() == nil && f.reading.rotation == nil {
		return
	}
	f.reading.digest = digest
	next, err := f.choose(f.current.Load())
	if same && err == nil && f.Problem() == nil && next == f.current.Load() {
		return // a rotation is between two steps
	}
	f.current.Store(next)
	if err == nil {
		f.problem.Store(nil)
		f.reading.reported = time.Time{}
		f.changed(nil)
		return
	}
	f.problem.Store(&err)
	// Files are replaced one after another. A problem is reported if they still have it at the next reading.
	if !same {
		f.reading.reported = time.Time{}
	} else if time.Since(f.reading.reported) >= repeat {
		f.reading.reported = time.Now()
		f.changed(err)
	}
}

func (f *Files) changed(problem error) {
	if f.o.Changed != nil {
		f.o.Changed(problem)
	}
}

// choose returns what is to be used from now on: the new certificate and the new authorities, or one of them if the
// other does harm. The error says what is wrong with what is not used.
func (f *Files) choose(old *Set) (*Set, error) {
	pair, err := Paths{Cert: f.paths.Cert, Key: f.paths.Key}.Read()
	trusted, wrong := Paths{CA: f.paths.CA}.Read()
	if err != nil {
		pair = old
	}
	if wrong != nil {
		trusted = old
	}
	if err = errors.Join(err, wrong); err == nil {
		if step, waiting := f.rotate(old, pair.trusting(trusted)); step != nil {
			return step, waiting
		}
	}
	worse := f.worse(old, pair.trusting(trusted))
	if worse == nil {
		return pair.trusting(trusted), err
	}
	err = errors.Join(err, worse)
	for _, part := range []*Set{old.trusting(trusted), pair.trusting(old)} {
		if f.worse(old, part) == nil {
			return part, err
		}
	}
	return old, err
}

// worse returns what others would refuse the new certificate for, and not the old one. The others are taken to trust
// both the new authorities and the old ones, because files are not replaced everywhere at the same time.
func (f *Files) worse(old, next *Set) error {
	if next.Certificate == nil {
		return nil
	}
	if f.o.Check != nil {
		if err := f.o.Check(next.Certificate.Leaf); err != nil {
			return err
		}
	}
	for _, u := range f.o.Uses {
		if old.fault(u) != nil {
			continue
		}
		if err := next.fault(u); err != nil {
			return fmt.Errorf("the certificate in %s: %w", f.paths.Cert, err)
		}
		if next.trusting(old).fault(u) != nil {
			return fmt.Errorf("the certificate in %s is signed by CA %q, which was not in %s before, so others may not trust it yet: "+
				"first give all nodes and clients a file with the old and the new CA, and a minute later the new certificates",
				f.paths.Cert, issuerOf(next.Certificate.Leaf), f.paths.CA)
		}
	}
	return nil
}

// Faults returns why others will refuse the current certificate, one error for each use.
func (f *Files) Faults() (list []error) {
	for _, u := range f.o.Uses {
		if err := f.Current().fault(u); err != nil {
			list = append(list, err)
		}
	}
	return list
}

// trusting returns a set with the authorities of another one.
func (s *Set) trusting(other *Set) *Set {
	return &Set{Certificate: s.Certificate, Authorities: other.Authorities, Pool: other.Pool}
}

func (s *Set) fault(u Use) error {
	if s.Certificate == nil {
		return nil
	}
	_, err := s.Certificate.Leaf.Verify(x509.VerifyOptions{Roots: s.Pool, Intermediates: s.between(), DNSName: u.Host, KeyUsages: []x509.ExtKeyUsage{u.Usage}})
	if err != nil {
		return fmt.Errorf("%s will refuse it: %w", u.By, Explain(err))
	}
	return nil
}

// digest identifies the content of the files. It is empty if one of them can't be read a second time, as a pipe.
func (p Paths) digest() string {
	h := sha256.New()
	for _, name := range []string{p.CA, p.Cert, p.Key} {
		if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
			return ""
		}
		text, err := readFile(name)
		fmt.Fprintf(h, "%d %v ", len(text), err)
		h.Write(text)
	}
	return string(h.Sum(nil))
}

// ClientConfig returns the configuration of connections to nodes with what the files hold now.
func (f *Files) ClientConfig() *tls.Config {
	s := f.Current()
	conf := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: s.Pool}
	if s.Certificate != nil {
		conf.Certificates = []tls.Certificate{*s.Certificate}
	}
	return conf
}
