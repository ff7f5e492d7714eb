//go:build !linux

package frames

const hasQuickCalls = false

func quickRead(uintptr, []byte) (int, error) { panic("frames: this system has no quick calls") }
func quickWrite(uintptr, []byte) int         { panic("frames: this system has no quick calls") }
