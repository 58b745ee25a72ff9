package pythonapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// going is a run in /running.
type going struct {
	Started  string   `json:"started"`
	Name     string   `json:"name"`
	Machines []string `json:"machines"` // those that still run
	Stop     bool     `json:"stop_signal"`
}

// entry is one key of an object whose order means something: of several runs of a job the old UI shows the first.
type entry struct {
	key   string
	value any
}

// ordered is a JSON object with its keys in order.
type ordered []entry

// MarshalJSON writes the keys in order.
func (o ordered) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, e := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		key, err := json.Marshal(e.key)
		if err != nil {
			return nil, err
		}
		value, err := json.Marshal(e.value)
		if err != nil {
			return nil, err
		}
		b.Write(key)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

func (s *service) getRunning(r *http.Request, _ *server.PageRequest) (any, error) {
	v, err := s.Node.Read(r.Context(), true)
	if err != nil {
		return nil, err
	}
	return running(v), nil
}

// running gives the runs that go on, the newest first.
func running(v summary.View) ordered {
	out := ordered{}
	v.Unfinished(func(r *saltpeter.Run) bool {
		out = append(out, entry{r.ID, goingOf(r, unfinished(v, r))})
		return true
	})
	slices.Reverse(out)
	return out
}

func goingOf(r *saltpeter.Run, machines []string) going {
	return going{Started: instant(r.ClaimedMillis), Name: r.Job, Machines: machines, Stop: r.KilledBy != ""}
}

// unfinished names a run's machines that have no outcome.
func unfinished(v summary.View, r *saltpeter.Run) []string {
	names := []string{}
	v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		if !t.State.Final() {
			names = append(names, t.Machine)
		}
		return true
	})
	return names
}

// last is what the old UI's list shows of a job.
type last struct {
	Run string `json:"last_run"`
	OK  bool   `json:"result_ok"`
}

// status is what changes while jobs run, made once for all who follow it.
type status struct {
	index   uint64
	made    time.Time
	running ordered
	last    map[string]last
}

// statusEvery is how long a status serves all connections.
const statusEvery = time.Second

// statusOf gives a status that may be from before a view unless it has to be as new. None is older than those that were given before.
func (s *service) statusOf(v summary.View, asNew bool) *status {
	s.statusMu.Lock()
	defer s.statusMu.Unlock()
	if old := s.status; old != nil && (old.index >= v.Index() || !asNew && time.Since(old.made) < statusEvery) {
		return old
	}
	now := &status{index: v.Index(), made: time.Now(), running: running(v), last: map[string]last{}}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		if j.LastRun != nil {
			now.last[j.Job.Name] = last{instant(j.LastRun.ClaimedMillis), j.LastEnd == nil || j.LastEnd.State == saltpeter.RunOK}
		}
		return true
	})
	s.status = now
	return now
}

// postKill kills all runs of a job that go on.
func (s *service) postKill(r *http.Request, visit *server.PageRequest) (any, error) {
	var body struct{ Job string }
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, 64<<10)).Decode(&body); err != nil || body.Job == "" {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "the body names no job").WithHint(`send {"job": "NAME"}`)
	}
	if err := s.kill(r.Context(), visit, body.Job, "", nil); err != nil {
		return nil, err
	}
	return map[string]string{"status": "ok", "message": "Kill signal sent to job: " + body.Job}, nil
}
