package settingsview

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"regexp"

	"github.com/syscollective/saltpeter/internal/model"
)

// MaskJob returns a copy of a job without what only an admin may read: the values in env, except the defaults of
// parameters, and the command of spctl exec. maskURL is applied to the heartbeat_url, unless it is nil.
func MaskJob(job *model.Job, maskURL func(address string) string) *model.Job {
	masked := *job
	masked.Env = maps.Clone(job.Env)
	for name := range masked.Env {
		if _, isParameter := job.Parameters[name]; !isParameter {
			masked.Env[name] = Mask
		}
	}
	masked.AsWritten = maskWrittenEnv(job)
	if job.OneOff {
		masked.Command = Mask
	}
	if maskURL != nil && job.HeartbeatURL != "" {
		masked.HeartbeatURL = maskURL(job.HeartbeatURL)
		masked.AsWritten = MaskHeartbeatURL(masked.AsWritten, maskURL)
	}
	return &masked
}

// envKeyPattern matches env, and the ignored keys that people write in its place.
var envKeyPattern = regexp.MustCompile(`(?i)env|^vars$`)

// maskWrittenEnv keeps the order of the keys, because the job's page shows them as they were written.
func maskWrittenEnv(job *model.Job) json.RawMessage {
	return replaceValues(job.AsWritten, func(key string, value jsontext.Value) jsontext.Value {
		switch {
		case !envKeyPattern.MatchString(key):
			return value
		case value.Kind() == '{':
			return replaceValues(value, func(name string, value jsontext.Value) jsontext.Value {
				if _, isParameter := job.Parameters[name]; isParameter {
					return value
				}
				return jsontext.Value(`"` + Mask + `"`)
			})
		case bytes.ContainsAny(value, "=:"): // such as a list of NAME=VALUE
			return jsontext.Value(`"` + Mask + `"`)
		}
		return value
	})
}

// replaceValues returns a JSON object with each value replaced, or nil if object is not one.
func replaceValues(object []byte, replace func(key string, value jsontext.Value) jsontext.Value) (out []byte) {
	decoder := jsontext.NewDecoder(bytes.NewBuffer(object), json.DefaultOptionsV1())
	if start, _ := decoder.ReadToken(); start.Kind() != '{' {
		return nil
	}
	copied := 0
	for decoder.PeekKind() == '"' {
		token, _ := decoder.ReadToken() // an error makes the next call fail too
		key := token.String()
		value, err := decoder.ReadValue()
		if err != nil {
			return nil
		}
		end := int(decoder.InputOffset())
		out = append(append(out, object[copied:end-len(value)]...), replace(key, value)...)
		copied = end
	}
	if _, err := decoder.ReadToken(); err != nil {
		return nil
	}
	return append(out, object[copied:]...)
}

// heartbeatPattern matches the key heartbeat_url and its value in JSON.
var heartbeatPattern = regexp.MustCompile(`"heartbeat_url":\s*"(\\.|[^"\\])*"`)

// MaskHeartbeatURL applies mask to the heartbeat_url in a job's JSON. Anyone who knows that URL can report a success.
func MaskHeartbeatURL(definition []byte, mask func(address string) string) []byte {
	return heartbeatPattern.ReplaceAllFunc(definition, func(field []byte) []byte {
		const key = `"heartbeat_url":`
		var address string
		_ = json.Unmarshal(field[len(key):], &address) // an invalid value stays empty
		masked, _ := json.Marshal(mask(address))
		return append([]byte(key), masked...)
	})
}
