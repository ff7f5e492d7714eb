//go:build !unix

package lockcmd

import (
	"errors"
	"os"
	"os/exec"
)

var forwarded = []os.Signal{os.Interrupt}

// process is never created here, because nothing would stop the command if locus were killed.
type process struct{}

func start(*exec.Cmd) (*process, error) { return nil, errors.New("locus lock needs a Unix system") }

func (*process) forward(os.Signal) {}
func (*process) terminate()        {}
func (*process) kill()             {}
func (*process) close()            {}

func exitStatus(exit *exec.ExitError) int { return exit.ExitCode() }
