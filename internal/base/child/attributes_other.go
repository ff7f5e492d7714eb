//go:build !unix

package child

import "syscall"

// attributes are nil: a child is started with the system's defaults.
func attributes(Spec) *syscall.SysProcAttr { return nil }
