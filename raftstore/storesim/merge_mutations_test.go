package storesim

func init() {
	for _, m := range []struct {
		name  string
		seeds int
		edit  edit
	}{
		{"commit on a majority of promises (M3)", 10, edit{"merge.go", "case missing < 0:", "case missing < 0 || 2*len(p.promises) > len(s.desc.Replicas):"}},
		{"promise before the sync (M3)", 10, edit{"merge.go", "if !p.durable || !known {", "if !known {"}},
		{"the freeze is not read at open (M4)", 10, edit{
			"store_recover.go", "\tr.mu.state.change = lastChangeOf(st)\n",
			"\tr.mu.state.change = lastChangeOf(st)\n\tif st.Merge.Frozen() {\n\t\tr.mu.state.applied.Merge = MergeState{}\n\t}\n",
		}},
		{"thaw without a new epoch (M2)", 10, edit{"merge_apply.go", "\t\to.desc.Epoch.Bounds++\n", ""}},
		{"the right range's log ends at once (M9)", 10, edit{
			"merge_apply.go", "r.halt(func() { a.destroyLogLater(r.id) })",
			"r.halt(func() { _ = appendSync(a.s.log, raftlog.Batch{Groups: []raftlog.Write{{Group: r.id, Destroy: true}}}) })",
		}},
		{"old timestamps stay readable (M6)", 10, edit{"internal/retention/history.go", " || t < lastWriteIn(le.unchanged, span)", ""}},
		{"a merge ignores holds (M6)", 10, edit{"merge_eval.go", "case held != 0 && held < max(st.lastWrite, st.lastRecord):", "case held != 0 && false:"}},
		{"sessions are not united (M7)", 10, edit{"internal/session/merge.go", "\tt.now = max(t.now, other.now)\n", "\tclear(other.sessions)\n"}},
		{"a leftover is removed before the commit arrives (M11)", 10, edit{"replica_destroy.go", " && !s.awaited(r) {", " {"}},
	} {
		mutations = append(mutations, mutant{name: "merges: " + m.name, seeds: m.seeds, edits: []edit{m.edit}})
	}
}
