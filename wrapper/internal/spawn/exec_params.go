package spawn

import (
	"encoding/json"
	"os"
	"strconv"
	"time"
)

// execParams describes how to execute a command. It is sent as JSON to the helper process, if one is used.
type execParams struct {
	Argv     base64Strings `json:"argv"`
	Env      base64Strings `json:"env"`
	Dirs     base64Strings `json:"dirs"` // the working directory is the first that can be entered
	User     *userAccount  `json:"user,omitempty"`
	OOMScore string        `json:"oom,omitempty"` // the command's oom_score_adj; "" leaves it alone
	Limits   []rlimit      `json:"limits,omitempty"`
	Deadline time.Duration `json:"deadline"` // latest CLOCK_BOOTTIME for the exec
}

// applyToProcess sets the OOM score and limits of a process that has not begun the command. Both ways of starting a
// command call it: runTracer normally, and execCommand where ptrace can't be used.
func (p *execParams) applyToProcess(pid int) error {
	if p.OOMScore != "" {
		// A wrong OOM score must not prevent the run.
		_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte(p.OOMScore), 0)
	}
	return setRlimits(pid, p.Limits)
}

// base64Strings is a list of strings that is encoded in JSON as base64. Plain JSON strings would corrupt paths and
// environment variables that are not valid UTF-8.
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
