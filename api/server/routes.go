package server

import (
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// routes returns all routes of the API, keyed by method and path, such as "GET jobs/{job}". A path is relative to
// /api/v1 unless it starts with a slash. The OpenAPI document is generated from this table.
func (s *Server) routes() map[string]route {
	// Each entry calls a constructor from route.go with a handler. Any strings after the handler name the route's query
	// parameters. withDoc takes a summary, a value of the response type, and optionally an example request body.
	all := map[string]route{
		// Jobs.
		"GET jobs": longPollRoute((*apiCall).listJobs, withPaginationParams("group", "name", "q")...).
			withDoc("List the active jobs; q searches their names and descriptions", api.Page[api.Job]{}),
		"GET jobs/{job}": longPollRoute((*apiCall).getJob).
			withDoc("Show a job", api.Job{}),
		"GET jobs/{job}/next": readAccessRoute((*apiCall).listNextScheduledTimes, "n", "after").
			withDoc("List a job's next scheduled times", cronexpr.Explanation{}),
		"GET jobs/{job}/skips": longPollRoute((*apiCall).listJobSkippedStarts, withPaginationParams()...).
			withDoc("List a job's skipped times, with reasons", api.Page[api.Skip]{}),
		"GET jobs/{job}/runs": longPollRoute((*apiCall).listRuns, withPaginationParams(jobRunFilterParams...)...).
			withDoc("List the runs of a job, newest first", api.Page[api.Run]{}),
		"POST jobs/{job}/runs": jsonWriteRoute(NeedStart, (*apiCall).postRun).
			withDoc("Start a run, or plan it for the time in at", api.Run{}, `{"note": "again", "machines": ["db07"]}`),
		"GET jobs/{job}/failing": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return summary.FailingMachinesForRerun(sum.View, c.r.PathValue("job"))
		}).withDoc("List the machines on which a job is failing, for a rerun", api.FailingMachines{}),
		"GET planned-starts": longPollRoute((*apiCall).listPlannedStarts, withPaginationParams("job", "group")...).
			withDoc("List the starts that are planned for later, earliest first", api.Page[api.PlannedManualStart]{}),
		"GET planned-starts/{id}": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.PlannedStart(c.r.PathValue("id"))
		}).withDoc("Show a planned start, and what has become of it", api.PlannedManualStart{}),
		"POST jobs/{job}/pause": jsonWriteRoute(NeedMaintenance, (*apiCall).pauseJob).
			withDoc("Pause a job", api.Pause{}, `{"for": "2h", "reason": "why"}`),
		"POST jobs/{job}/resume": bodylessWriteRoute(NeedMaintenance, (*apiCall).resumeJob, "force").
			withDoc("End your pause of a job", api.Lifted{}),
		"PUT jobs/{job}/known": jsonWriteRoute(NeedMaintenance, (*apiCall).markJobFailureAsKnown).
			withDoc("Mark a job's open problems as known, each until it ends",
				api.KnownJob{}, `{"remark": "disk is ordered", "for": "2h"}`),
		"DELETE jobs/{job}/known": bodylessWriteRoute(NeedMaintenance, (*apiCall).unmarkJobFailureAsKnown).
			withDoc("Clear a job's known failure", api.KnownJob{}),
		"GET skips": longPollRoute((*apiCall).listAllSkippedStarts,
			withPaginationParams("group", "reason", "since", "until")...).
			withDoc("List the skipped times of all jobs, newest first", api.Page[api.JobSkip]{}),
		"POST schedule/explain": route{
			handle:      (*apiCall).explainSchedule,
			requestType: api.ExplainBody{},
			need:        NeedRead,
		}.withDoc("Explain a schedule", cronexpr.Explanation{}, `{"expr": "0 2 * * *"}`),

		// Runs.
		"GET runs": longPollRoute((*apiCall).listRuns, withPaginationParams(periodFilterParams...)...).
			withDoc("List runs, newest first", api.Page[api.Run]{}),
		"GET runs/{run}": longPollRoute((*apiCall).getRun).
			withDoc("Show a run", api.Run{}),
		"GET runs/{run}/groups": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.Run(c.ctx(), c.r.PathValue("run"), c.params["q"])
		}, "q").withDoc("List a run's machines, grouped by outcome and output", api.RunDetail{}),
		"GET runs/{run}/machines/{machine}/new-lines": summaryRoute(
			func(c *apiCall, sum *summary.Summarizer) (any, error) {
				return sum.NewOutputSinceLastSuccess(c.ctx(), c.r.PathValue("run"), c.r.PathValue("machine"))
			},
		).withDoc("List the lines of a machine's output that the job's last success did not print", api.NewLines{}),
		"POST runs/{run}/kill": jsonWriteRoute(NeedKill, (*apiCall).postKillRun).
			withDoc("Kill a run, on all or some of its machines, or cancel a planned start", api.Killed{}, `{}`),
		"GET runs/{run}/machines": longPollRoute((*apiCall).listRunMachines, withPaginationParams("state")...).
			withDoc("List the machines of a run", api.Page[api.Machine]{}),
		"GET runs/{run}/machines/{machine}": readAccessRoute((*apiCall).getRunMachine).
			withDoc("Show a machine of a run", api.Machine{}),
		"POST runs/{run}/machines/{machine}/kill": bodylessWriteRoute(NeedKill, (*apiCall).killRunOnOneMachine).
			withDoc("Kill the command on one machine", api.Killed{}),
		"GET runs/{run}/machines/{machine}/output": streamRoute((*apiCall).getOutput,
			"format", "offset", "tail", "limit", "follow").
			withDoc("Get a machine's output", api.OutputPiece{}),
		"POST exec": jsonWriteRoute(needExec, (*apiCall).startExecCommand).
			withDoc("Run a one-off command on machines", api.Run{}, `{"command": "uptime", "targets": ["web-*"]}`),
		"GET resources": longPollRoute((*apiCall).listResourceUsage, withPaginationParams()...).
			withDoc("Show which runs hold or wait for each resource", api.Page[api.ResourceUse]{}),
		"GET machines": readAccessRoute((*apiCall).listFleetMachines, withPaginationParams()...).
			withDoc("List the known machines", api.Page[api.FleetMachine]{}),

		// Searching the output of many runs.
		"GET search": streamRoute((*apiCall).searchRunOutput, searchQueryParamNames("lines", "format")...).
			withDoc("Find the runs whose output matches, newest first", api.Found{}),
		"GET messages": streamRoute((*apiCall).getGroupedOutputLines, searchQueryParamNames()...).
			withDoc("Group matching lines, or the last lines of failed machines, by message", api.Messages{}),
		"GET salt-states": streamRoute((*apiCall).listSaltStates,
			withPaginationParams(slices.Concat([]string{"q", "result", "run"}, runFilterParams)...)...).
			withDoc("List the Salt states that changed, would change or failed, with their machines", api.SaltStates{}),

		// User activity and name search.
		"GET activity": readAccessRoute((*apiCall).getUserActivityLog,
			withPaginationParams("person", "kind", "group")...).
			withDoc("List user actions, newest first; token actions only if the caller may list tokens",
				api.Activity{}),
		"GET summaries/names": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.SearchNames(c.ctx(), c.params["q"])
		}, "q").withDoc("Find jobs, machines and runs by part of their name", api.Names{}),

		// Summaries, which the web pages also show.
		"GET overview": longPollRoute((*apiCall).getJobsOverview, "group", "new_since").
			withDoc("Summarize the current state", api.Overview{}),
		"GET summaries/jobs": longPollRoute((*apiCall).getJobSummaries,
			withPaginationParams("q", "state", "group", "machine")...).
			withDoc("Summarize the recent runs of each job", api.JobList{}),
		"GET summaries/jobs/{job}": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.Job(c.ctx(), c.r.PathValue("job"))
		}).withDoc("Summarize a job's recent runs", api.JobDetail{}),
		"GET summaries/jobs/{job}/warnings": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.JobWarnings(c.ctx(), c.r.PathValue("job")), nil
		}).withDoc("List the warnings about a job in this node's configuration files", api.JobWarnings{}),
		"GET summaries/machines": longPollRoute((*apiCall).getMachineSummaries, "q", "state", "group").
			withDoc("Summarize the recent runs on each machine", api.MachineList{}),
		"GET summaries/machines/{machine}": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.Machine(c.ctx(), c.r.PathValue("machine"), c.params["group"])
		}, "group").withDoc("Summarize the recent runs on a machine", api.MachineSummary{}),
		"GET summaries/runs": readAccessRoute((*apiCall).countRuns,
			append([]string{"cursor"}, periodFilterParams...)...).
			withDoc("Count runs by state, and show how far back the history goes", api.RunCounts{}),
		"GET summaries/failed-runs": readAccessRoute((*apiCall).groupFailedRuns, periodFilterParams...).
			withDoc("Group failed runs by job and message", api.FailedRuns{}),
		"GET summaries/departures": readAccessRoute((*apiCall).listDepartures, "group", "since", "until").
			withDoc("List the machines that have left jobs", api.Departures{}),
		"GET summaries/failures": readAccessRoute((*apiCall).rankMachinesByFailures,
			append([]string{"limit"}, periodFilterParams...)...).
			withDoc("Rank the machines that fail where others don't", api.MachineRanking{}),
		"GET summaries/maintenance": longPollRoute((*apiCall).listMaintenanceDetails).
			withDoc("List maintenance windows and pauses, with what they cover", api.Page[api.WindowDetail]{}),
		"GET summaries/config": summaryRoute(func(c *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.Config(c.ctx()), nil
		}).withDoc("Show the configuration and any problems in its files", api.ConfigDetail{}),
		"GET summaries/timeline": longPollRoute((*apiCall).getJobTimeline, "from", "to", "q", "group").
			withDoc("Summarize past and upcoming runs in a time range", api.Timeline{}),
		"GET summaries/plan": readAccessRoute((*apiCall).getRunForecast, "from", "to", "q", "group").
			withDoc("List upcoming runs by hour, with collisions; by default for the next 24 hours", api.Plan{}),
		"GET coverage/{scope}": readAccessRoute((*apiCall).previewMaintenanceImpact, "until").
			withDoc("Preview which runs a maintenance would block", api.Impact{}),
		"GET coverage/{scope}/{name}": readAccessRoute((*apiCall).previewMaintenanceImpact, "until").
			withDoc("Preview which runs a maintenance would block", api.Impact{}),

		// The node, its configuration and access control.
		"GET status": readAccessRoute((*apiCall).getStatus).
			withDoc("Show this node's status", api.Status{}),
		"GET version": readAccessRoute((*apiCall).getVersion).
			withDoc("Show this node's version", api.Version{}),
		"GET openapi.json": publicRoute((*apiCall).getOpenAPI).
			withDoc("Get this API description", map[string]any{}),
		"GET events": streamRoute((*apiCall).getEvents, "topics", "since", "follow").
			withDoc("Stream events", mediaEvents),
		"GET notifications": summaryRoute(func(_ *apiCall, sum *summary.Summarizer) (any, error) {
			return sum.Notifications(), nil
		}).withDoc("Show notifications and their delivery status", api.Notifications{}),
		"POST notifications/{channel}/test": bodylessWriteRoute(NeedDiagnose, func(c *apiCall) error {
			return c.respondOrError(c.testNotificationChannel(c.r.PathValue("channel")))
		}).withDoc("Have every node send a test message to a channel", api.ChannelTested{}),
		"GET config": longPollRoute((*apiCall).getConfigSource).
			withDoc("Show the active configuration and its source", api.ConfigSource{}),
		"PUT config": route{handle: (*apiCall).pushConfig, requestType: api.PushBody{}, need: NeedRead}.
			withDoc("Preview pushed files; only an admin can activate them", api.ConfigPushed{},
				`{"files": [{"name": "jobs.yaml", "text": "saltpeter_config: {}"}], "from": 7, "dry_run": true}`),
		"POST config/files": jsonWriteRoute(NeedCluster, (*apiCall).revertToLocalConfigFiles).
			withDoc("Return to the nodes' own files after a push", api.Reloaded{}, `{"from": 7, "dry_run": true}`),
		"GET config/history": longPollRoute((*apiCall).listConfigRevisions, withPaginationParams()...).
			withDoc("List the revisions of the configuration, newest first", api.Page[api.Revision]{}),
		"POST config/reload": jsonWriteRoute(NeedCluster, (*apiCall).reloadConfig).
			withDoc("Make the leader reload its files now", api.Reloaded{}, `{}`),
		"GET auth/me": readAccessRoute((*apiCall).whoami).
			withDoc("Show the caller's identity", api.Whoami{}),
		"GET tokens": longPollRoute((*apiCall).listTokens, withPaginationParams("all")...).withPermission(needTokens).
			withDoc("List the tokens", api.Page[api.Token]{}),
		"POST tokens": jsonWriteRoute(needTokens, (*apiCall).createToken).
			withDoc("Create a token", api.Token{}, `{"name": "ci", "role": "viewer"}`),
		"DELETE tokens/{token}": bodylessWriteRoute(needTokens, (*apiCall).revokeToken).
			withDoc("Revoke a token; any role may revoke its own", api.Token{}),

		// Routes outside /api/v1, for load balancers and Prometheus.
		"GET /healthz": publicRoute((*apiCall).healthz, "verbose").
			withDoc("Check that this process is alive", mediaText),
		"GET /readyz": publicRoute((*apiCall).readyz, "verbose", "max_lag", "leaderless").
			withDoc("Check that this node is ready for requests", mediaText),
		"GET /leader": publicRoute((*apiCall).serveIsLeaderProbe, "verbose").
			withDoc("Check that this node is the leader", mediaText),
	}

	maps.Copy(all, maintenanceRoutes())
	if s.cfg.Cluster != nil {
		maps.Copy(all, s.clusterRoutes())
	}
	if s.cfg.Machines != nil {
		maps.Copy(all, targetMatchingRoutes())
	}
	if s.cfg.Backups != nil {
		maps.Copy(all, backupRoutes())
	}
	if s.cfg.CAPEM != nil {
		all["GET cluster/ca"] = readAccessRoute((*apiCall).getAuthority).
			withDoc("Get the CA of the certificates that the cluster issues for its API", api.Authority{})
	}
	if s.cfg.Metrics != nil {
		all["GET /metrics"] = readAccessRoute((*apiCall).serveMetrics).withDoc("Get Prometheus metrics", mediaText)
	}
	return all
}

// maintenanceRoutes returns the API routes for maintenance windows.
func maintenanceRoutes() map[string]route {
	byMethod := map[string]route{
		"GET": longPollRoute((*apiCall).listMaintenanceWindows, withPaginationParams("all", "pauses")...).
			withDoc("List the active maintenance windows", api.Page[api.Window]{}),
		"PUT": route{
			handle:      (*apiCall).putMaintenanceWindow,
			requestType: api.MaintenanceBody{},
			need:        NeedMaintenance,
		}.withDoc("Start or schedule a maintenance", api.Maintenance{}, `{"for": "2h"}`),
		"DELETE": route{handle: (*apiCall).deleteMaintenanceWindow, params: []string{"force"}, need: NeedMaintenance}.
			withDoc("End your maintenance", api.Lifted{}),
	}
	all := map[string]route{}
	for method, rt := range byMethod {
		for _, path := range []string{"maintenance", "maintenance/{scope}", "maintenance/{scope}/{name}"} {
			all[method+" "+path] = rt
		}
	}
	return all
}

// clusterRoutes returns the routes that need Config.ClusterID.
func (s *Server) clusterRoutes() map[string]route {
	return map[string]route{
		"GET cluster": readAccessRoute(func(c *apiCall) error {
			return c.respondInTurn(func() (any, error) { return c.clusterStatus(c.ctx()) })
		}).withDoc("Show the status of all nodes", api.Cluster{}),
		"GET cluster/health": readAccessRoute(func(c *apiCall) error {
			return c.respondInTurn(func() (any, error) { return c.clusterHealth(c.ctx()) })
		}).withDoc("List problems that need attention", api.Health{}),
		"POST cluster/init": jsonWriteRoute(NeedCluster, func(c *apiCall, body api.ForceBody) error {
			return c.respondOrError(s.cfg.Cluster.Init(c.ctx(), c.actor, body.Force))
		}).withDoc("Start a new cluster with this node", api.ClusterBegun{}, `{}`),
		"POST cluster/moved": bodylessWriteRoute(NeedCluster, func(c *apiCall) error {
			return c.respondOrError(s.cfg.Cluster.ConfirmMove(c.ctx(), c.actor))
		}).withDoc("Confirm that this node has moved and that no copy of its data directory is running",
			api.Member{}),
		"POST cluster/leave": jsonWriteRoute(NeedCluster, func(c *apiCall, body api.ForceBody) error {
			return c.respondOrError(s.cfg.Cluster.Leave(c.ctx(), c.actor, body.Force))
		}).withDoc("Remove this node from its cluster", api.Removed{}, `{}`),
		"POST cluster/transfer-leader": jsonWriteRoute(NeedCluster, func(c *apiCall, body api.ToBody) error {
			return c.respondOrError(s.cfg.Cluster.TransferLeader(c.ctx(), c.actor, body.To))
		}).withDoc("Transfer leadership to another node", api.Transferred{}, `{}`),
		"DELETE cluster/members/{node}": route{
			handle: (*apiCall).removeMember,
			params: []string{"force"},
			need:   NeedCluster,
		}.withDoc("Remove a node from the cluster", api.Removed{}),
	}
}

// targetMatchingRoutes returns the routes that need Config.Machines.
func targetMatchingRoutes() map[string]route {
	return map[string]route{
		"GET jobs/{job}/targets": readAccessRoute(func(c *apiCall) error {
			return c.listJobTargets(withoutPing)
		}).withDoc("List the machines that a job matches now", api.JobTargets{}),
		"POST jobs/{job}/targets": bodylessWriteRoute(NeedDiagnose, func(c *apiCall) error {
			return c.listJobTargets(withPing)
		}).withDoc("List the machines that a job matches now, and ping them", api.JobTargets{}),
		"POST targets": route{
			handle:      (*apiCall).resolveTargetExpression,
			requestType: api.TargetsBody{},
			need:        needMatch,
		}.withDoc("List the machines that an expression matches", api.Matched{}, `{"targets": ["db*"]}`),
		"POST doctor": jsonWriteRoute(NeedDiagnose, (*apiCall).diagnoseMachines).
			withDoc("Diagnose problems in reaching machines", api.Diagnosis{}, `{}`),
	}
}

// backupRoutes returns the routes that need Config.Backups.
func backupRoutes() map[string]route {
	return map[string]route{
		"GET snapshot": streamRoute((*apiCall).saveSnapshot, "output").withPermission(NeedCluster).
			withDoc("Save a backup", mediaBytes),
		"PUT snapshot": route{
			handle:      (*apiCall).restoreSnapshot,
			params:      []string{"dry_run", "foreign"},
			requestType: mediaBytes,
			need:        NeedCluster,
			longRunning: true,
		}.withDoc("Restore a backup", api.Restored{}, "backup"),
	}
}

// paramDocs describes each query parameter for the OpenAPI document.
var paramDocs = map[string]struct {
	zeroValue   any // determines the parameter's type
	description string
}{
	"consistency": {"", "strong: includes every confirmed change; stale: this node's own view, even without a leader"},
	"limit":       {0, "maximum number of items"},
	"cursor":      {"", "next_cursor from the previous page"},
	"wait":        {"", "how long to wait for a change, such as 30s"},
	"index":       {0, "wait for a change after this index"},
	"from":        {api.Time(0), "from this time on"},
	"to":          {api.Time(0), "until this time"},
	"group":       {"", "only this group of jobs"},
	"job":         {"", "only these jobs, comma-separated; wildcards as in backup-*"},
	"outcome": {"", "only runs with a machine in one of these states, comma-separated; " +
		"with machine: one of those machines"},
	"cause":  {"", "only runs with these causes, comma-separated"},
	"person": {"", "only this user's actions; for runs, those the user started or killed"},
	"kind":   {"", "only these kinds of action, comma-separated"},
	"name":   {"", "only names that contain this text; wildcards as in web-*"},
	"state": {"", "only these states, comma-separated; unfinished: any state that is not final; " +
		"for runs, unsuccessful (alone): failed, killed, not launched, or without machines except for maintenance"},
	"machine":       {"", "only items with these machines, comma-separated; wildcards as in web-*"},
	"reason":        {"", "only these reasons, comma-separated"},
	"since":         {"", "start at this time or event id"},
	"active_since":  {api.Time(0), "only runs that had not ended before this time, or wait for a retry"},
	"last_attempts": {false, "omit runs whose retry has begun; with until, only if it began before then"},
	"new_since":     {api.Time(0), "failures that began after this time count as new; default: 24 hours ago"},
	"until":         {api.Time(0), "only items that began before this time"},
	"after":         {api.Time(0), "only after this time"},
	"n":             {0, "number of scheduled times to list"},
	"all":           {false, "include ended and future items"},
	"q":             {"", "only items that contain this text"},
	"regexp":        {false, "q is a regular expression (RE2)"},
	"result":        {"", "error, failed, would-change or changed; comma-separated"},
	"run":           {"", "only this run"},
	"ignore_case":   {false, "ignore case in q"},
	"lines":         {0, "matching lines per run: 10 by default, at most 1000"},
	"format":        {"", "json, raw or sse"},
	"offset":        {0, "in bytes"},
	"tail":          {0, "only this many lines from the end"},
	"follow":        {false, "keep streaming as new data arrives"},
	"force":         {false, "also end what others began, or proceed even if the cluster then can't lose a node"},
	"pauses":        {false, "include the pauses of jobs"},
	"output":        {false, "include the output of runs"},
	"dry_run":       {false, "change nothing"},
	"foreign":       {false, "accept a backup from another cluster"},
	"topics":        {"", "only these topics, comma-separated"},
	"verbose":       {false, "include the reason in the response"},
	"max_lag":       {0, "maximum number of changes not applied yet"},
	"leaderless":    {0, "seconds without a known leader during which the node still counts as ready"},
}
