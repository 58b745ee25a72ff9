package pythonapi

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file lists the active runs in the format of the Python Saltpeter, for the /running route and for the status
// messages that its web UI (the "old UI") receives. All WebSocket connections need the same status, so they share one
// cached snapshot of it.

// activeRun is one run in the response of /running.
type activeRun struct {
	Started  string   `json:"started"`
	Name     string   `json:"name"`        // the job's name
	Machines []string `json:"machines"`    // machines that have not finished
	Stop     bool     `json:"stop_signal"` // a kill was requested
}

func (s *legacyAPIService) getActiveRuns(r *http.Request, _ *server.PageRequest) (any, error) {
	view, err := s.Node.Read(r.Context(), readLocal)
	if err != nil {
		return nil, err
	}
	return listActiveRuns(view), nil
}

// listActiveRuns returns a JSON object that maps the ID of each unfinished run to its activeRun, newest first.
func listActiveRuns(view summary.View) orderedObject {
	out := orderedObject{}
	for r := range view.UnfinishedRuns {
		out = append(out, orderedObjectEntry{key: r.ID, value: newActiveRun(r, unfinishedMachines(view, r))})
	}
	slices.Reverse(out)
	return out
}

func newActiveRun(r *model.Run, machines []string) activeRun {
	return activeRun{Started: formatTime(r.ClaimedMillis), Name: r.Job, Machines: machines, Stop: r.KilledBy != ""}
}

// unfinishedMachines returns the names of the run's machines that have no outcome yet.
func unfinishedMachines(view summary.View, r *model.Run) []string {
	names := []string{}
	const fromFirstTarget = 0
	view.TargetsOf(r.Num, fromFirstTarget, func(t model.Target) bool {
		if !t.State.Final() {
			names = append(names, t.Machine)
		}
		return true
	})
	return names
}

// lastRunSummary holds the start time and result that the old UI shows for a job in its list.
type lastRunSummary struct {
	Run string `json:"last_run"` // start time
	OK  bool   `json:"result_ok"`
}

// statusSnapshot holds the content of a status message: the active runs, and the last run of each job. It is computed
// once and shared by all connections.
type statusSnapshot struct {
	index     uint64 // log index of the state that the snapshot was built from
	createdAt time.Time
	running   orderedObject
	lastRuns  map[string]lastRunSummary // by job name
}

// statusCacheTTL is how long all connections reuse a statusSnapshot.
const statusCacheTTL = time.Second

// currentStatus returns a status snapshot that is at least as new as view.
func (s *legacyAPIService) currentStatus(view summary.View) *statusSnapshot {
	const maxAge = 0
	return s.cachedStatus(view, maxAge)
}

// cachedStatus returns the status snapshot, which all connections share. If the snapshot is out of date and at least
// maxAge old, cachedStatus first rebuilds it from the given view. An older view never replaces a newer snapshot.
func (s *legacyAPIService) cachedStatus(view summary.View, maxAge time.Duration) *statusSnapshot {
	s.statusMu.Lock()
	defer s.statusMu.Unlock()

	if cached := s.status; cached != nil {
		isCurrent := cached.index >= view.Index()
		if isCurrent || time.Since(cached.createdAt) < maxAge {
			return cached
		}
	}
	s.status = newStatusSnapshot(view)
	return s.status
}

func newStatusSnapshot(view summary.View) *statusSnapshot {
	snapshot := &statusSnapshot{
		index:     view.Index(),
		createdAt: time.Now(),
		running:   listActiveRuns(view),
		lastRuns:  map[string]lastRunSummary{},
	}
	const fromFirstJob = ""
	view.Jobs(fromFirstJob, func(j model.JobStatus) bool {
		if j.LastRun != nil {
			// LastRun may be unfinished, so the result comes from StatusRun, which is a finished run. A job without
			// a finished run counts as OK, unless it has an open problem.
			ok := (j.StatusRun == nil || j.StatusRun.State == model.RunOK) && len(j.Problems) == 0
			snapshot.lastRuns[j.Job.Name] = lastRunSummary{Run: formatTime(j.LastRun.ClaimedMillis), OK: ok}
		}
		return true
	})
	return snapshot
}

// orderedObject is a JSON object that keeps its keys in order. Lists of runs need this, because the old UI shows only
// the first run that it finds for each job.
type orderedObject []orderedObjectEntry

// orderedObjectEntry is one key and value of an orderedObject.
type orderedObjectEntry struct {
	key   string
	value any
}

// MarshalJSON encodes the entries in order.
func (o orderedObject) MarshalJSON() ([]byte, error) {
	var members []string
	for _, e := range o {
		key, err := json.Marshal(e.key)
		if err != nil {
			return nil, err
		}
		value, err := json.Marshal(e.value)
		if err != nil {
			return nil, err
		}
		members = append(members, string(key)+":"+string(value))
	}
	return []byte("{" + strings.Join(members, ",") + "}"), nil
}

// withFirst returns a copy of o that begins with the given entry. Any other entry with the same key is removed.
func (o orderedObject) withFirst(key string, value any) orderedObject {
	others := slices.DeleteFunc(slices.Clone(o), func(e orderedObjectEntry) bool { return e.key == key })
	return slices.Insert(others, 0, orderedObjectEntry{key: key, value: value})
}
