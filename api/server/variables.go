package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	// maxVariableSize is the size of the longest environment variable that Linux passes to a program. It counts the
	// bytes of NAME=VALUE, without the final NUL.
	maxVariableSize = 128<<10 - 1
	// maxTotalVariablesSize limits the total size of a request's environment variables, in bytes, so that they fit into
	// one Raft log entry.
	maxTotalVariablesSize = 240 << 10
	// maxVariablesJSONSize limits the size of a request's environment variables as JSON, in bytes. They are sent to
	// each machine in one message with the job definition, and must leave room for the largest possible job.
	maxVariablesJSONSize = 512 << 10

	oversizedVariableHint = "put the data in a file on the machines, and pass its path"
)

// checkEnvVariableLimits returns an error if values can't be passed to a command as environment variables, because a
// name is invalid or they are too large. key names the request field that holds them, for the error message.
func checkEnvVariableLimits(key string, values map[string]string) error {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			return invalidFieldError(key, fmt.Sprintf("has the invalid name %.100q", name), "use letters, digits and _")
		}
		size := len(name) + len("=") + len(values[name])
		if size > maxVariableSize {
			message := fmt.Sprintf("is too long: %d bytes with its name (at most %d)", size, maxVariableSize)
			return invalidFieldError(key+"/"+shortenMiddle(name), message, oversizedVariableHint)
		}
		total += size
	}

	if total > maxTotalVariablesSize {
		message := fmt.Sprintf("has %d bytes in total (at most %d)", total, maxTotalVariablesSize)
		return invalidFieldError(key, message, oversizedVariableHint)
	}

	escaped, _ := json.Marshal(values) // a map of strings always encodes
	if len(escaped) > maxVariablesJSONSize {
		message := fmt.Sprintf("has %d bytes when <, >, & and control characters count six times (at most %d)",
			len(escaped), maxVariablesJSONSize)
		return invalidFieldError(key, message, oversizedVariableHint)
	}
	return nil
}

// shortenMiddle removes the middle of a long text, for error messages that quote a request.
func shortenMiddle(text string) string {
	const keep = 100 // bytes at each end
	if len(text) <= 3*keep {
		return text
	}
	return strings.ToValidUTF8(text[:keep]+"…"+text[len(text)-keep:], "")
}
