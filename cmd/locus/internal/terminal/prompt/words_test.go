package prompt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSplit(t *testing.T) {
	for line, want := range map[string]Line{
		``:                        {},
		`  `:                      {Last: 2},
		`get a`:                   {Words: []string{"get", "a"}, Last: 4},
		"get\t a ":                {Words: []string{"get", "a"}, Last: 7},
		`put 'a b' "c d"`:         {Words: []string{"put", "a b", "c d"}, Last: 10},
		`put a ''`:                {Words: []string{"put", "a", ""}, Last: 6},
		`a'b'"c"\ d`:              {Words: []string{"abc d"}, Stray: true},
		`'$HOME' *.go ~ $(x)`:     {Words: []string{"$HOME", "*.go", "~", "$(x)"}, Last: 15},
		`"\"\\\$\n" '\n' \n`:      {Words: []string{`"\$\n`, `\n`, "n"}, Last: 16, Stray: true},
		`put x '{"a": 1}'`:        {Words: []string{"put", "x", `{"a": 1}`}, Last: 6},
		`get 'a`:                  {Words: []string{"get", "a"}, Last: 4, Open: true},
		`get "a\`:                 {Words: []string{"get", "a"}, Last: 4, Open: true},
		`get \`:                   {Words: []string{"get", ""}, Last: 4, Open: true},
		"get 'a\nb'":              {Words: []string{"get", "a\nb"}, Last: 4},
		"get a \\\n--hex":         {Words: []string{"get", "a", "--hex"}, Last: 8},
		"get a \\\n b\\\nc":       {Words: []string{"get", "a", "bc"}, Last: 9, Stray: true},
		"get \"\\\n\"":            {Words: []string{"get", ""}, Last: 4},
		`# get a`:                 {Last: 7},
		`get a # it's`:            {Words: []string{"get", "a"}, Last: 12},
		`get a#b '#' \#c`:         {Words: []string{"get", "a#b", "#", "#c"}, Last: 12},
		`get #1 > f`:              {Words: []string{"get", "#1", ">", "f"}, Last: 9, Operator: "#1"},
		`get a; get b`:            {Words: []string{"get", "a;", "get", "b"}, Last: 11, Operator: "a;"},
		`get 'a b';`:              {Words: []string{"get", "a b;"}, Last: 4, Operator: "a b;", Stray: true},
		`get a';' b\; ";" a;b`:    {Words: []string{"get", "a;", "b;", ";", "a;b"}, Last: 17, Stray: true},
		`get a && get b`:          {Words: []string{"get", "a", "&&", "get", "b"}, Last: 13, Operator: "&&"},
		`get a 2>/dev/null`:       {Words: []string{"get", "a", "2>/dev/null"}, Last: 6, Operator: "2>/dev/null"},
		`put a n>5 AT&T 7 '<b>'`:  {Words: []string{"put", "a", "n>5", "AT&T", "7", "<b>"}, Last: 17},
		`exit;`:                   {Words: []string{"exit;"}},
		"delete a\u00a0b c\u3000": {Words: []string{"delete", "a\u00a0b", "c\u3000"}, Last: 12, Lookalike: &Lookalike{0xa0, "a\u00a0b"}},
		`put \$5 C:\\new\,`:       {Words: []string{"put", "$5", `C:\new,`}, Last: 8},
		`get Zürich`:              {Words: []string{"get", "Zürich"}, Last: 4},
		"get \xff\ufffd":          {Words: []string{"get", "\xff\ufffd"}, Last: 4},
		`scan | less -S 'x`:       {Words: []string{"scan"}, Last: 17, Pipe: "less -S 'x", HasPipe: true},
		`scan |`:                  {Words: []string{"scan"}, Last: 6, HasPipe: true},
		`put k a|b '|' \| |c c`:   {Words: []string{"put", "k", "a|b", "|", "|", "|c", "c"}, Last: 20},
	} {
		t.Run(line, func(t *testing.T) { require.Equal(t, want, Split(line)) })
	}
}

func TestLookalikes(t *testing.T) {
	for _, words := range [][]string{
		{"a\u202fb", "'a'\u00a0"},
		{"\u200e--if-value", "\u00ad--hex", "a\u200b", "a\ufeffb", "'a'\u2060", "\u200da", "a\u200d", "a\ufe0f", "\u3164"},
		{"“a", "„a", "«a", "”a", "‘a", "＂a", "--if-value=“a"},
		{"–hex", "—hex", "–-hex", "-–hex", "––hex", "‐‐hex", "‑k", "−k", "－k", "ーk"},
	} {
		for _, word := range words {
			l := Split("delete a " + word + " b")
			require.NotNil(t, l.Lookalike, "%+q", word)
			require.Equal(t, Lookalike{l.Lookalike.Char, l.Words[2]}, *l.Lookalike)
			require.Contains(t, word, string(l.Lookalike.Char))
		}
	}
	for _, word := range []string{
		"l’été", "5″", "−5", "–", "a–b", "—Ann", "--a–b", "「はい」", "ラーメン", "👩\u200d🚀", "🏴\U000e0067\U000e007f", "می\u200cخواهم",
		"'“a b”'", "\"a\u200b\"", "'–'k", `\–k`, "a=“b”", "1\ufe0f\u20e3", "ᠬᠠᠷ\u180eᠠ",
	} {
		require.Nil(t, Split("put a "+word).Lookalike, "%+q", word)
	}
}

func FuzzQuote(f *testing.F) {
	for _, s := range []string{"", "a", "a b", "it's", `\`, "|", "#x", "a\nb", "\xff", "\u00a0", "#", "a;", ";", "&&", "2>x", "<b>", "–a", "“a", "\u200b", "-–k", `a\`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, word string) {
		l := Split("get " + Quote(word))
		require.Equal(t, []string{"get", word}, l.Words)
		require.False(t, l.Open)
		require.False(t, l.Stray)
		require.Zero(t, l.Lookalike)
		require.False(t, l.HasPipe)
		require.Empty(t, l.Operator)
	})
}
