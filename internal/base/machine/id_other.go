//go:build !linux && !darwin

package machine

func bootID() (string, bool) { return "", false }
