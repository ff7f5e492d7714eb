package child

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"syscall"
)

// Ports are taken from below the ranges that kernels assign by themselves (Linux from 32768, others from 49152).
// Otherwise an outgoing connection could take a server's port while the server is down.
const (
	firstPort = 12000
	lastPort  = 32000
)

// owned are the ports that FreeAddress has returned, each with what keeps other processes from getting the same.
var owned struct {
	sync.Mutex
	ports map[int]io.Closer
}

// FreeAddress returns an address of a host on which nothing listens, neither by TCP nor by UDP. It is for servers that
// can't choose a port themselves, or that need the same one again. It returns each port once. On Linux, no other process
// gets the port from FreeAddress either while this one runs, whatever its host.
func FreeAddress(host string) (string, error) {
	owned.Lock()
	defer owned.Unlock()
	if owned.ports == nil {
		owned.ports = make(map[int]io.Closer)
	}
	var last error
	for range 1000 {
		port := firstPort + rand.IntN(lastPort-firstPort)
		if owned.ports[port] != nil {
			continue
		}
		owner, err := own(port)
		last = err
		if err != nil {
			continue
		}
		addr := fmt.Sprintf("%s:%d", host, port)
		if last = tryAddress(addr); last == nil {
			owned.ports[port] = owner
			return addr, nil
		}
		_ = owner.Close() // nothing was sent
	}
	return "", fmt.Errorf("no free port of %s between %d and %d: %w", host, firstPort, lastPort, last)
}

// ownersHost is a loopback address on which no server listens. Who has bound a port there owns it.
const ownersHost = "127.12.0.1"

// own makes this process the owner of a port until it ends.
func own(port int) (io.Closer, error) {
	if runtime.GOOS != "linux" { // others have no such address
		return io.NopCloser(nil), nil
	}
	return net.ListenPacket("udp", fmt.Sprintf("%s:%d", ownersHost, port))
}

// tryAddress returns an error if something listens on an address. No process starts meanwhile: until its program runs, a
// child has copies of this one's sockets, and would keep the port taken after they are closed here.
func tryAddress(addr string) error {
	if runtime.GOOS == "linux" { // package net takes the lock itself on some other systems, and nobody may hold it twice
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	p, err := net.ListenPacket("udp", addr)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	return errors.Join(p.Close(), l.Close())
}

// FreeAddresses returns n different free loopback addresses.
func FreeAddresses(n int) ([]string, error) {
	out := make([]string, n)
	for i := range out {
		var err error
		if out[i], err = FreeAddress("127.0.0.1"); err != nil {
			return nil, err
		}
	}
	return out, nil
}
