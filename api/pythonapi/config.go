package pythonapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
)

// This file shows the configuration in the format of the Python Saltpeter, this program's predecessor. Users' scripts
// and that program's web UI (the "old UI") read it. Anyone with read access can see it, so secrets are masked.

// configResponse is the response of /config.
type configResponse struct {
	Crons       map[string]map[string]any `json:"crons"` // job definitions, by job name
	Maintenance maintenanceStatus         `json:"maintenance"`
	Serial      float64                   `json:"serial"` // time of the revision, in Unix seconds
	Settings    map[string]any            `json:"saltpeter_config"`
}

type maintenanceStatus struct {
	Global   bool     `json:"global"`
	Machines []string `json:"machines"`
}

func (s *legacyAPIService) getConfig(r *http.Request, _ *server.PageRequest) (any, error) {
	view, err := s.Node.Read(r.Context(), readLocal)
	if err != nil {
		return nil, err
	}
	return s.buildConfig(view), nil
}

func (s *legacyAPIService) buildConfig(view summary.View) configResponse {
	config := configResponse{
		Crons:    map[string]map[string]any{},
		Settings: settingsview.Masked(view.Settings()),
	}
	if rev := view.Revision(); rev != nil {
		config.Serial = float64(rev.Millis) / 1000
	}
	view.Jobs("", func(j model.JobStatus) bool {
		config.Crons[j.Job.Name] = jobInLegacyFormat(j.Job)
		return true
	})
	config.Maintenance = maintenanceAt(view, s.Now().UnixMilli())
	return config
}

// maintenanceAt returns the maintenance that is active at the given time. The old format can't express the maintenance
// of groups or jobs, so those windows are left out.
func maintenanceAt(view summary.View, nowMillis int64) maintenanceStatus {
	status := maintenanceStatus{Machines: []string{}}
	for _, w := range view.Windows() {
		if w.Pause || !w.ActiveAt(nowMillis) {
			continue
		}
		switch w.Scope {
		case model.ScopeAll:
			status.Global = true
		case model.ScopeMachine:
			status.Machines = append(status.Machines, w.Name)
		}
	}
	slices.Sort(status.Machines)
	status.Machines = slices.Compact(status.Machines)
	return status
}

// jobInLegacyFormat returns a job's definition as the user wrote it, and fills in the keys that the old UI expects.
func jobInLegacyFormat(j *model.Job) map[string]any {
	// The old UI shows the seven schedule fields even if the user wrote the schedule in another form.
	out := map[string]any{
		"sec":     j.Schedule.Sec,
		"min":     j.Schedule.Min,
		"hour":    j.Schedule.Hour,
		"dom":     j.Schedule.Dom,
		"mon":     j.Schedule.Mon,
		"dow":     j.Schedule.Dow,
		"year":    j.Schedule.Year,
		"utc":     false,
		"timeout": int64(j.Timeout.Seconds()),
	}
	maps.Copy(out, decodeObjectOrEmpty(j.AsWritten)) // the keys that the user wrote replace these defaults

	// The command and the group must be strings. Any other type leaves the old UI's job list empty.
	out["command"] = j.Command
	out["group"] = j.Group

	if _, written := out["heartbeat_url"]; written { // anyone who has the URL can report a success
		out["heartbeat_url"] = settingsview.Mask
	}
	return out
}

// decodeObjectOrEmpty decodes a JSON object. It returns an empty map if data is not an object.
func decodeObjectOrEmpty(data []byte) map[string]any {
	var object map[string]any
	if json.Unmarshal(data, &object) != nil || object == nil {
		return map[string]any{}
	}
	return object
}
