package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	// maxVariable is the longest NAME=VALUE that Linux passes to a program, in bytes, without the final NUL.
	maxVariable = 128<<10 - 1
	// maxVariables limits all variables of a request, in bytes, so that they fit into one log entry.
	maxVariables = 240 << 10
	// maxEscapedVariables limits them as JSON, so that they fit into a wrapper's message together with the largest job.
	maxEscapedVariables = 512 << 10

	variableHint = "put the data in a file on the machines, and pass its path"
)

// checkVariableSizes refuses parameters or environment variables that can't reach a command as they are.
// key is their field in the request.
func checkVariableSizes(key string, values map[string]string) error {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			return fieldError(key, fmt.Sprintf("has the invalid name %.100q", name), "use letters, digits and _")
		}
		size := len(name) + len("=") + len(values[name])
		if size > maxVariable {
			wrong := fmt.Sprintf("is too long: %d bytes with its name (at most %d)", size, maxVariable)
			return fieldError(key+"/"+shortenMiddle(name), wrong, variableHint)
		}
		total += size
	}
	if total > maxVariables {
		wrong := fmt.Sprintf("has %d bytes in total (at most %d)", total, maxVariables)
		return fieldError(key, wrong, variableHint)
	}
	if escaped, _ := json.Marshal(values); len(escaped) > maxEscapedVariables { // strings always encode
		wrong := fmt.Sprintf("has %d bytes when <, >, & and control characters count six times (at most %d)",
			len(escaped), maxEscapedVariables)
		return fieldError(key, wrong, variableHint)
	}
	return nil
}

// shortenMiddle cuts the middle out of a long text that quotes a request.
func shortenMiddle(text string) string {
	const keep = 100 // bytes at each end
	if len(text) <= 3*keep {
		return text
	}
	return strings.ToValidUTF8(text[:keep]+"…"+text[len(text)-keep:], "")
}
