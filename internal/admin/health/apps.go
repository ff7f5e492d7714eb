package health

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/keys"
)

// Apps warns of the deploys and restores that have not finished, among the apps that the user may read. Like the result
// of Missing, missing says why the cluster is not healthy: it names the apps that are partly down for that reason, and
// what could not be read.
func Apps(ctx context.Context, db *client.DB) (missing string, _ []Warning) {
	apps, err := appclient.List(ctx, db)
	missing = Failed("the list of apps", err)

	var lines []string
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		if finished(apps[name]) || keys.ForRestores(name) {
			continue
		}

		// A deploy that is still running needs no warning. One may also have finished since the apps were listed, so
		// the record is checked again.
		deploying, err := appclient.Deploying(ctx, db, name)
		if deploying {
			continue
		}
		var a appclient.App
		if err == nil {
			a, err = appclient.Describe(ctx, db, name)
		}
		if err != nil || finished(a.Record) {
			missing = Join(missing, Failed("the app "+name, err))
			continue
		}

		lines = append(lines, fmt.Sprintf(`the deploy or restore of %s is unfinished: run "locus deploy" again`, name))
		if outages := a.Outages(); len(outages) > 0 {
			missing = Join(missing, fmt.Sprintf("the app %s is partly down (%s)", name, Join(outages...)))
		}
	}
	return missing, warning("apps", lines)
}

func finished(r appclient.Record) bool { return !r.Unfinished && !r.Restoring }
