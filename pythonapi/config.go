package pythonapi

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// masked stands in place of secrets.
const masked = "***"

// configuration is /config.
type configuration struct {
	Crons       map[string]map[string]any `json:"crons"`
	Maintenance maintenance               `json:"maintenance"`
	Serial      float64                   `json:"serial"`
	Settings    map[string]any            `json:"saltpeter_config"`
}

type maintenance struct {
	Global   bool     `json:"global"`
	Machines []string `json:"machines"`
}

func (s *service) getConfig(r *http.Request, _ *server.PageRequest) (any, error) {
	v, err := s.Node.Read(r.Context(), true)
	if err != nil {
		return nil, err
	}
	return s.configuration(v), nil
}

func (s *service) configuration(v summary.View) configuration {
	c := configuration{Crons: map[string]map[string]any{}, Settings: settings(v.Settings()), Maintenance: maintenance{Machines: []string{}}}
	if rev := v.Revision(); rev != nil {
		c.Serial = float64(rev.Millis) / 1000
	}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		c.Crons[j.Job.Name] = cron(j.Job)
		return true
	})
	now := s.Now().UnixMilli()
	for _, w := range v.Windows() {
		if w.Pause || w.FromMillis > now || w.End() != 0 && w.End() <= now {
			continue
		}
		switch w.Scope {
		case saltpeter.ScopeAll:
			c.Maintenance.Global = true
		case saltpeter.ScopeMachine:
			c.Maintenance.Machines = append(c.Maintenance.Machines, w.Name)
		}
	}
	slices.Sort(c.Maintenance.Machines)
	c.Maintenance.Machines = slices.Compact(c.Maintenance.Machines)
	return c
}

// cron gives a job as it is written, with what the old program filled in. A command or group that is no text leaves the old UI's list
// empty, and it shows the seven fields of a schedule however the job has it.
func cron(j *saltpeter.Job) map[string]any {
	out := map[string]any{}
	if json.Unmarshal(j.Written, &out) != nil || out == nil {
		out = map[string]any{}
	}
	for key, value := range map[string]any{
		"sec": j.Schedule.Sec, "min": j.Schedule.Min, "hour": j.Schedule.Hour, "dom": j.Schedule.Dom, "mon": j.Schedule.Mon,
		"dow": j.Schedule.Dow, "year": j.Schedule.Year, "utc": false, "timeout": int64(j.Timeout.Seconds()),
	} {
		if _, written := out[key]; !written {
			out[key] = value
		}
	}
	out["command"], out["group"] = j.Command, j.Group
	if _, written := out["heartbeat_url"]; written { // who has it can say that all is well
		out["heartbeat_url"] = masked
	}
	if env, ok := out["env"].(map[string]any); ok {
		for name := range env {
			env[name] = masked
		}
	}
	return out
}

// settings gives saltpeter_config as it is written, without secrets.
func settings(s *saltpeter.Settings) map[string]any {
	out := map[string]any{}
	if json.Unmarshal(s.Written, &out) != nil || out == nil {
		return map[string]any{}
	}
	return mask(out).(map[string]any)
}

// mask hides what may be a secret: by the name of its key, and in addresses.
func mask(value any) any {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			if _, text := inner.(string); text && secretive(key) {
				v[key] = masked
				continue
			}
			v[key] = mask(inner)
		}
	case []any:
		for i := range v {
			v[i] = mask(v[i])
		}
	case string:
		if u, err := url.Parse(v); err == nil && u.User != nil {
			u.User = url.UserPassword(u.User.Username(), masked)
			return strings.Replace(u.String(), url.QueryEscape(masked), masked, 1)
		}
	}
	return value
}

func secretive(key string) bool {
	key = strings.ToLower(key)
	if strings.HasSuffix(key, "_file") || strings.HasSuffix(key, "_env") {
		return false
	}
	return slices.ContainsFunc([]string{"password", "secret", "token", "api_key", "apikey"}, func(word string) bool { return strings.Contains(key, word) })
}
