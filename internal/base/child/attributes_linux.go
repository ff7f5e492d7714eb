package child

import "syscall"

// attributes give a child a session of its own. Unless Outlives is set, the kernel kills the child when this process
// dies.
func attributes(s Spec) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setsid: true}
	if s.User != nil {
		a.Credential = &syscall.Credential{Uid: s.User.UID, Gid: s.User.GID}
	}
	if !s.Outlives {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}
