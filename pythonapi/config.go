package pythonapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// This file shows the configuration in the format of the Python Saltpeter, this program's predecessor. Users' scripts
// and that program's web UI (the "old UI") read it. Anyone with read access can see it, so secrets are masked.

// maskedValue replaces secrets in responses.
const maskedValue = "***"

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
		Settings: maskedSettings(view.Settings()),
	}
	if rev := view.Revision(); rev != nil {
		config.Serial = float64(rev.Millis) / 1000
	}
	view.Jobs("", func(j saltpeter.JobStatus) bool {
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
		case saltpeter.ScopeAll:
			status.Global = true
		case saltpeter.ScopeMachine:
			status.Machines = append(status.Machines, w.Name)
		}
	}
	slices.Sort(status.Machines)
	status.Machines = slices.Compact(status.Machines)
	return status
}

// jobInLegacyFormat returns a job's definition as the user wrote it, and fills in the keys that the old UI expects. It
// masks the heartbeat URL and the values of environment variables.
func jobInLegacyFormat(j *saltpeter.Job) map[string]any {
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
	maps.Copy(out, decodeObjectOrEmpty(j.Written)) // the keys that the user wrote replace these defaults

	// The command and the group must be strings. Any other type leaves the old UI's job list empty.
	out["command"] = j.Command
	out["group"] = j.Group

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
	return maskSecrets(decodeObjectOrEmpty(s.Written), maskURLCredentials).(map[string]any)
}

// decodeObjectOrEmpty decodes a JSON object. It returns an empty map if data is not an object.
func decodeObjectOrEmpty(data []byte) map[string]any {
	var object map[string]any
	if json.Unmarshal(data, &object) != nil || object == nil {
		return map[string]any{}
	}
	return object
}

// maskSecrets masks possible secrets in a decoded JSON value, modifying maps and slices in place. Inside a map, it
// masks credentials in URLs, and any string whose key suggests a secret. Strings outside any map are masked with the
// maskText function.
func maskSecrets(value any, maskText func(string) string) any {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			_, isString := inner.(string)
			switch {
			case isString && isSecretKey(key):
				v[key] = maskedValue
			case key == "elasticsearch" || key == "opensearch":
				v[key] = maskSecrets(inner, maskSearchServers)
			default:
				v[key] = maskSecrets(inner, maskURLCredentials)
			}
		}
	case []any:
		for i := range v {
			v[i] = maskSecrets(v[i], maskText)
		}
	case string:
		return maskText(v)
	}
	return value
}

// maskSearchServers masks the credentials in a comma-separated list of search servers, whose scheme is optional.
func maskSearchServers(list string) string {
	var masked []string
	for server := range strings.SplitSeq(list, ",") {
		server = strings.TrimSpace(server)
		// Credentials are recognized only in a URL with a scheme, so add one temporarily.
		missingScheme := ""
		if !strings.Contains(server, "://") {
			missingScheme = "http://"
		}
		masked = append(masked, strings.TrimPrefix(maskURLCredentials(missingScheme+server), missingScheme))
	}
	return strings.Join(masked, ",")
}

// maskURLCredentials masks the password if text is a URL with credentials. Without a password it masks the user name,
// which is then probably a token. It returns any other text unchanged.
func maskURLCredentials(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.User == nil {
		return text
	}
	if password, _ := u.User.Password(); password == "" {
		u.User = url.User(maskedValue)
	} else {
		u.User = url.UserPassword(u.User.Username(), maskedValue)
	}
	// u.String escapes the asterisks of the mask, so restore them.
	return strings.Replace(u.String(), url.QueryEscape(maskedValue), maskedValue, 1)
}

// isSecretKey reports whether the name of a setting suggests that its value is a secret.
func isSecretKey(key string) bool {
	key = strings.ToLower(key)
	if strings.HasSuffix(key, "_file") || strings.HasSuffix(key, "_env") {
		return false // the value only says where the secret is stored
	}
	secretWords := []string{"password", "secret", "token", "api_key", "apikey"}
	return slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(key, word) })
}
