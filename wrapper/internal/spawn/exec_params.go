package spawn

import (
	"encoding/json"
	"time"
)

// execParams describes how to execute a command. A child receives it as JSON on its control pipe.
type execParams struct {
	Argv     base64Strings `json:"argv"`
	Env      base64Strings `json:"env"`
	Dirs     base64Strings `json:"dirs"` // the first one that can be entered is used
	User     *userAccount  `json:"user,omitempty"`
	OOMScore string        `json:"oom,omitempty"` // the oom_score_adj to restore
	Limits   []rlimit      `json:"limits,omitempty"`
	Deadline time.Duration `json:"deadline"` // latest CLOCK_BOOTTIME for the exec
}

// base64Strings is a list of strings that survives JSON encoding byte for byte. Paths and environment variables need
// not be valid UTF-8.
type base64Strings []string

// MarshalJSON encodes the strings as an array of base64 values.
func (s base64Strings) MarshalJSON() ([]byte, error) {
	out := make([][]byte, len(s))
	for i := range s {
		out[i] = []byte(s[i])
	}
	return json.Marshal(out)
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (s *base64Strings) UnmarshalJSON(b []byte) error {
	var in [][]byte
	if err := json.Unmarshal(b, &in); err != nil {
		return err
	}
	*s = make(base64Strings, len(in))
	for i := range in {
		(*s)[i] = string(in[i])
	}
	return nil
}
