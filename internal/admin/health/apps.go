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

// Apps warns of the deploys and restores that have not finished, among the apps that the user may read. missing is as
// for Missing: it names the apps of which a part does not work for that reason.
func Apps(ctx context.Context, db *client.DB) (missing string, _ []Warning) {
	apps, err := appclient.List(ctx, db)
	missing = Failed("the list of apps", err)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		if finished(apps[name]) || keys.ForRestores(name) {
			continue
		}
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
