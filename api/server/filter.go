package server

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// runFilters are the query parameters that runQuery reads. The first is left out where the path names the job.
var runFilters = []string{"job", "state", "group", "machine", "outcome", "cause", "person", "since", "until"}

// maxFilterNames bounds the names and patterns in one filter: each is tried on every machine of a run.
const maxFilterNames = 1000

// runQuery reads the filters of a request that chooses among runs.
func (c *call) runQuery() summary.RunQuery {
	q := summary.RunQuery{
		SinceMillis: c.instant("since", time.UnixMilli(0)).UnixMilli(), UntilMillis: c.instant("until", time.UnixMilli(0)).UnixMilli(),
		Job: c.params["job"], Group: c.params["group"], Person: c.params["person"],
		Machines: summary.SplitNames(c.params["machine"]), Causes: summary.SplitNames(c.params["cause"]),
		State:   states(c, "state", saltpeter.ParseRunState, api.RunWords()),
		Outcome: states(c, "outcome", saltpeter.ParseTargetState, api.MachineWords()),
	}
	if job, given := c.params["job"]; given && job == "" { // no job has that name; an unset variable in a script must not select all jobs
		q.State = func(saltpeter.RunState) bool { return false }
	}
	if len(q.Machines) > maxFilterNames || strings.Count(q.Job, ",") >= maxFilterNames {
		c.refuse(saltpeter.Errorf(saltpeter.CodeInvalid, "a filter takes at most %d names", maxFilterNames).WithHint("a pattern like web-* covers many"))
	}
	for _, cause := range q.Causes {
		if !slices.Contains(api.CauseWords(), cause) {
			c.refuse(badParam("cause", cause, "a cause: "+strings.Join(api.CauseWords(), ", ")))
		}
	}
	return q
}
