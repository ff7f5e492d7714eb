//go:build integration

package e2e

import "testing"

func TestDataModelPage(t *testing.T)    { playPage(t, "guide/data-model.md") }
func TestConsistencyPage(t *testing.T)  { playPage(t, "guide/consistency.md") }
func TestTransactionsPage(t *testing.T) { playPage(t, "guide/transactions.md") }
func TestLocksPage(t *testing.T)        { playPage(t, "guide/locks.md") }
