package settingsview

import (
	"encoding/json"
	"regexp"
)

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
