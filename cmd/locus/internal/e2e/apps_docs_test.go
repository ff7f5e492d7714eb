//go:build integration

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doctest"
)

// TestAppsGuide follows the three pages that build the app shop. The first one creates and deploys the project itself.
func TestAppsGuide(t *testing.T) {
	t.Parallel()
	r := new(guideReader)
	r.follow(t, "apps.md", "")
	r.follow(t, "procedures.md", "locus deploy")
	r.follow(t, "testing.md", "locus deploy")
	r.check(t, node(t))
}

func TestTablesGuide(t *testing.T) {
	t.Parallel()
	r := readerWithProject("crm")
	r.follow(t, "tables.md", "locus deploy")
	r.check(t, node(t))
}

func TestViewsGuide(t *testing.T) {
	t.Parallel()
	r := readerWithProject("blog")
	r.script += postWhileSubscribed
	r.follow(t, "views.md", "locus deploy")
	r.check(t, node(t))
}

// postWhileSubscribed makes "locus fn subscribe" add a post after its first result, and end after its second.
const postWhileSubscribed = `locus() {
	if [ "$2" != subscribe ]; then command locus "$@"; return; fi
	mkfifo results
	env locus "$@" > results &
	{
		read -r -t 120 first
		command locus table insert blog:posts '{"id":2,"author":"ann","tags":["raft"]}'
		read -r -t 120 second
	} < results
	kill $!
	wait
	printf '%s\n' "$first" "$second"
}
`

func TestTenantsGuide(t *testing.T) {
	t.Parallel()
	r := readerWithProject("helpdesk")
	r.follow(t, "tenants.md", "locus deploy")
	s := secured{Cluster: locustest.New(t, locustest.Permissions())}
	r.check(t, s.withCertificate(t, locustest.Admin))
}

// guideReader collects what a reader of the guide to apps types, as a shell script, and what the script must print.
type guideReader struct {
	script, want string
	source       string // of main.ts
}

func readerWithProject(app string) *guideReader {
	return &guideReader{script: fmt.Sprintf("{ locus fn new --app --lang ts %s; cd %[1]s; npm install; } >&2\n", app)}
}

// follow adds the blocks of a page. At its first block of TypeScript, it appends all of them to main.ts and runs the
// command deploy, so that a page needs only one build. A text block is tests.txt. The commands of an sh block must
// succeed, and those of a console block must print what the page shows.
func (r *guideReader) follow(t *testing.T, name, deploy string) {
	page, err := os.ReadFile("../../../../docs/guide/" + name)
	require.NoError(t, err)
	blocks := fencedBlock.FindAllStringSubmatch(string(page), -1)
	for i, block := range blocks {
		if block[1] == "ts" {
			r.source += declarationOf(block[2], i)
		}
	}

	saved := false
	for i, block := range blocks {
		switch language, text := block[1], block[2]; language {
		case "ts":
			if !saved {
				r.script += fmt.Sprintf("cat > main.ts <<'END'\n%s%sEND\n{ %s\n:; } >&2\n", r.source, expectSource, deploy)
				saved = true
			}
			if statementResult.MatchString(text) {
				r.script += fmt.Sprintf("locus fn call \"${PWD##*/}:block%d\" >&2\n", i)
			}
		case "text":
			r.script += "cat > tests.txt <<'END'\n" + text + "END\n"
		case "sh":
			r.script += "{\n" + text + "} >&2\n"
		case "console":
			dir := t.TempDir()
			save(t, dir, "block.md", block[0])
			commands, answers, err := doctest.Script(dir + "/block.md")
			require.NoError(t, err)
			r.script += "set +e\n" + commands + "set -e\n"
			r.want += answers
		}
	}
}

// statementResult matches a statement whose comment shows its result.
var statementResult = regexp.MustCompile(`(?m)^(.*); +// → (.*)$`)

// declarationOf returns a block of TypeScript as a part of main.ts. Statements that show their results become a
// procedure, which fails if a result differs.
func declarationOf(block string, number int) string {
	if !statementResult.MatchString(block) {
		return block + "\n"
	}
	body := statementResult.ReplaceAllString(block, "expect($1, $2);")
	return fmt.Sprintf("export const block%d = procedure((tx) => {\n%s});\n", number, body)
}

const expectSource = `function expect(...pair: [got: unknown, want: unknown]): void {
  const [got, want] = pair.map((all) => JSON.stringify(all, (_, value) => (value === undefined ? "(undefined)" : value)));
  if (got !== want) throw new Error("got " + got + ", but the page shows " + want);
}
`

// varying matches the parts of an answer that can differ from those on the page.
var varying = regexp.MustCompile(strings.Join([]string{
	`\d{4}-\d\d-\d\dT[\d:.]+Z`,
	`\b[0-9a-f]{8}(-[0-9a-f]+)+\b`, // a UUID, or the ID of a call
	`main\.ts:\d+`,
	`"next":"[^"]+"`, // a sealed cursor
	`fuel +[\d,]+`,
	` +[\d.]+( | m|m\d+)s\n`, // the age of a job
}, "|"))

// check runs the script against a cluster, and then checks the types of main.ts.
func (r *guideReader) check(t *testing.T, cluster map[string]string) {
	testflag.Program(t, "npm")
	c := exec.Command(testflag.Program(t, "bash"), "-ec", r.script+"npm run check >&2\n")
	c.Dir = t.TempDir()
	c.Env = append(os.Environ(), "npm_config_prefer_offline=true", "npm_config_audit=false")
	c.Env = append(c.Env, newTour(t).env...)
	for name, value := range cluster {
		c.Env = append(c.Env, name+"="+value)
	}
	var notes strings.Builder
	c.Stderr = &notes

	out, err := c.Output()
	require.NoError(t, err, "%s%s", out, &notes)
	require.NotEmpty(t, r.want)
	got := withoutProgress(string(out))
	require.Equal(t, varying.ReplaceAllString(r.want, "…"), varying.ReplaceAllString(got, "…"))
}
