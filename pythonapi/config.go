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

// maskedValue replaces secrets in responses.
const maskedValue = "***"

// configResponse is the response of /config.
type configResponse struct {
	Crons       map[string]map[string]any `json:"crons"`
	Maintenance maintenanceStatus         `json:"maintenance"`
	Serial      float64                   `json:"serial"`
	Settings    map[string]any            `json:"saltpeter_config"`
}

type maintenanceStatus struct {
	Global   bool     `json:"global"`
	Machines []string `json:"machines"`
}

func (s *legacyAPIService) getConfig(r *http.Request, _ *server.PageRequest) (any, error) {
	view, err := s.Node.Read(r.Context(), true)
	if err != nil {
		return nil, err
	}
	return s.buildConfig(view), nil
}

func (s *legacyAPIService) buildConfig(view summary.View) configResponse {
	config := configResponse{
		Crons:       map[string]map[string]any{},
		Settings:    maskedSettings(view.Settings()),
		Maintenance: maintenanceStatus{Machines: []string{}},
	}
	if rev := view.Revision(); rev != nil {
		config.Serial = float64(rev.Millis) / 1000
	}
	view.Jobs("", func(j saltpeter.JobStatus) bool {
		config.Crons[j.Job.Name] = jobInLegacyFormat(j.Job)
		return true
	})
	now := s.Now().UnixMilli()
	for _, w := range view.Windows() {
		hasEnded := w.End() != 0 && w.End() <= now
		if w.Pause || w.FromMillis > now || hasEnded {
			continue
		}
		switch w.Scope {
		case saltpeter.ScopeAll:
			config.Maintenance.Global = true
		case saltpeter.ScopeMachine:
			config.Maintenance.Machines = append(config.Maintenance.Machines, w.Name)
		}
	}
	slices.Sort(config.Maintenance.Machines)
	config.Maintenance.Machines = slices.Compact(config.Maintenance.Machines)
	return config
}

// jobInLegacyFormat returns a job's definition as the user wrote it, plus the Python Saltpeter's defaults. It masks the
// heartbeat URL and the values of environment variables.
func jobInLegacyFormat(j *saltpeter.Job) map[string]any {
	out := map[string]any{}
	if json.Unmarshal(j.Written, &out) != nil || out == nil {
		out = map[string]any{}
	}
	// The old UI shows the seven schedule fields even if the user wrote the schedule in another form.
	for key, value := range map[string]any{
		"sec":     j.Schedule.Sec,
		"min":     j.Schedule.Min,
		"hour":    j.Schedule.Hour,
		"dom":     j.Schedule.Dom,
		"mon":     j.Schedule.Mon,
		"dow":     j.Schedule.Dow,
		"year":    j.Schedule.Year,
		"utc":     false,
		"timeout": int64(j.Timeout.Seconds()),
	} {
		if _, written := out[key]; !written {
			out[key] = value
		}
	}
	// These must be strings. Any other type leaves the old UI's job list empty.
	out["command"], out["group"] = j.Command, j.Group
	if _, written := out["heartbeat_url"]; written { // anyone who has the URL can report a success
		out["heartbeat_url"] = maskedValue
	}
	if env, ok := out["env"].(map[string]any); ok {
		for name := range env {
			env[name] = maskedValue
		}
	}
	return out
}

// maskedSettings returns the saltpeter_config section of the configuration as the user wrote it, but with secrets
// masked.
func maskedSettings(s *saltpeter.Settings) map[string]any {
	out := map[string]any{}
	if json.Unmarshal(s.Written, &out) != nil || out == nil {
		return map[string]any{}
	}
	return maskSecrets(out).(map[string]any)
}

// maskSecrets masks possible secrets in a decoded JSON value: strings whose key suggests a secret, and passwords in
// URLs. It modifies maps and slices in place.
func maskSecrets(value any) any {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			if _, isString := inner.(string); isString && isSecretKey(key) {
				v[key] = maskedValue
				continue
			}
			v[key] = maskSecrets(inner)
		}
	case []any:
		for i := range v {
			v[i] = maskSecrets(v[i])
		}
	case string:
		if u, err := url.Parse(v); err == nil && u.User != nil {
			u.User = url.UserPassword(u.User.Username(), maskedValue)
			return strings.Replace(u.String(), url.QueryEscape(maskedValue), maskedValue, 1)
		}
	}
	return value
}

func isSecretKey(key string) bool {
	key = strings.ToLower(key)
	if strings.HasSuffix(key, "_file") || strings.HasSuffix(key, "_env") {
		return false
	}
	return slices.ContainsFunc([]string{"password", "secret", "token", "api_key", "apikey"},
		func(word string) bool { return strings.Contains(key, word) })
}
