package authorize

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// checkListActivity restricts the list to the user's own activities, unless the user monitors the cluster.
func checkListActivity(s *scope, r *locuspb.ListActivityRequest) {
	switch {
	case s.user.Monitors():
	case s.user.MonitorsOnly() || r.Owner != "" && r.Owner != s.user.Name:
		s.deny(api.MonitorGrant(""), "")
	default:
		r.Owner = s.user.Name
	}
}

// filterActivity removes the keys and arguments of other users.
func filterActivity(s *scope, _, resp any) any {
	for _, a := range resp.(*locuspb.ListActivityResponse).Activities {
		if a.Owner != s.user.Name || s.user.MonitorsOnly() {
			a.Detail = ""
		}
	}
	return resp
}

// filterStatus removes the names of other users' continuous backups, and the obstacles of an erasure, which have names too.
func filterStatus(s *scope, _, resp any) any {
	if e := resp.(*locuspb.StatusResponse).Erasure; len(e.GetObstacles()) > 0 {
		e.Obstacles = []string{"the erasure has an obstacle, which an administrator can see"}
	}
	for _, b := range resp.(*locuspb.StatusResponse).Backups {
		if b.Owner != s.user.Name || s.user.MonitorsOnly() {
			b.Name, b.Owner = "", ""
		}
	}
	return resp
}
