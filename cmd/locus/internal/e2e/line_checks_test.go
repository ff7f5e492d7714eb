//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const looksPasted = "contains the typographic or invisible character"

func TestDeleteRefusesPastedKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", "1").is(t, "")
		for _, word := range []string{
			"‑k", "–kUsers", "—help", "‑‑if‑value", "–dry-run", "–if-value\u00a07", "–", "－ｋ", "–к", "“a",
			"\u00a0--if-value", "\u200b-k", "\u00adk", " -k", "b\u00a0--if-value", "b\u200b-k",
		} {
			locus(t, env, "delete", "a", word).fails(t, looksPasted)
			locusWith(t, "delete a '"+word+"'", env, "txn").fails(t, looksPasted)
			locus(t, env, "delete", "--", "none", word, "-7").is(t, "")
			locus(t, env, "delete", word).is(t, "")
		}
		locus(t, env, "delete", "Oslo–Kiel", "Oslo –Kiel", "山田\u3000太郎", "❤\ufe0f-x", "l’été", "x ").is(t, "")
		for _, command := range []string{"txn", "shell"} {
			locusWith(t, "delete b\vput a 7", env, command).fails(t, "invisible character U+000B")
			locusWith(t, "delete b\fput a 7", env, command).fails(t, "invisible character U+000C")
			locusWith(t, "# first\vuse users\ndelete a", env, command).fails(t, "invisible character U+000B")
			locusWith(t, "delete a # then\u2028put b 7", env, command).fails(t, "invisible character U+2028")
		}

		// A negative number hides no mistake.
		locus(t, env, "delete", "a", "–if-value", "-7").fails(t, looksPasted)
		locus(t, env, "delete", "a", "-7", "–if-value", "b").fails(t, looksPasted)
		locus(t, env, "delete", "a", "-7", "--if-value").fails(t, "needs an argument")
		locus(t, env, "scan").is(t, "a\t1\n")
	})
}

func TestJobsRefusePastedBounds(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locusWith(t, "a\t1\nc\t1\n“b”\t1\n", env, "put", "-")
		for _, job := range [][]string{{"delete"}, {"expire", "--ttl", "1ms"}, {"fn", "apply", "none"}} {
			for _, bound := range []string{
				"--end=“b”", "--end=\u00a0b", "--end=b\u00a0", "--start=\vc", "--start= c", "--end=b\r", "--end=−1",
				"--start=a\u00a0--end\u00a0b", "--prefix=“b”",
			} {
				locus(t, env, append(job, bound)...).fails(t, looksPasted)
			}
		}
		locus(t, env, "scan", "--start", "“b”").is(t, "“b”\t1\n")
		locus(t, env, "delete", "--start", "-x", "--end", "b")
		locus(t, env, "delete", "--prefix", "“").fails(t, "this one as e2809c")
		locus(t, env, "delete", "--hex", "--prefix", "e2809c")
		locus(t, env, "scan").is(t, "c\t1\n")
	})
}

func TestScriptEndsAfterWrongLineOrFailedSetting(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", "1").is(t, "")
		for _, line := range []string{
			"use none", "USE users;", "locus use", "set keyspace", "set hex perhaps", "--timeout 5 use none", "-o json set timeout x",
			"--timeout x use default", "uses users", "get a; use users",
		} {
			require.Contains(t, locusWith(t, line+"\ndelete a", env, "shell", "--keep-going").err, "the lines after line 1 were not run")
		}
		locus(t, env, "scan").is(t, "a\t1\n")
	})
}
