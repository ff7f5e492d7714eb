//go:build integration

package main

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type lockedText struct {
	sync.Mutex
	strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Builder.Write(p)
}

// The program ends only when its watchers have seen the stock and the sales that the orders lead to.
func TestShop(t *testing.T) {
	var out lockedText
	run(&out, time.Second)
	require.Equal(t, 8, strings.Count(out.String(), "order  "))
	require.Contains(t, out.String(), "stock  tea = 90\n")
	require.Regexp(t, `sales  mug/\S+Z = \{"product":"mug","window_start":"\S+","window_end":"\S+","sold":\d+\}`, out.String())
}
