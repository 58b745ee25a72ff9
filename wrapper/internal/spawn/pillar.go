package spawn

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
)

// pillarTemplate is the Jinja template with which salt-call reads secrets from Salt's pillar. It writes a
// pillarResponse to file descriptor 3, and its rendered text is empty.
//
// A Salt function that returns the values, such as pillar.item, can't be used. Salt 3008 masks the returned values, and
// all versions store them in the minion's job cache (cache_jobs) and in its returners, even with --no-return-event.
//
// The keys are passed as base64 of a JSON list, because salt-call reads arguments as YAML and would turn 007 into 7. To
// limit the response's size, values are cut at max_length. A value of that length is too long for an environment
// variable anyway.
const pillarTemplate = `{% set values = [] %}` +
	`{% for key in (encoded_keys | base64_decode | load_json) %}` +
	`{% set value = pillar | traverse(key, none) %}` +
	`{% do values.append(value[:max_length] if value is string else value if value is number else none) %}` +
	`{% endfor %}` +
	`{% do salt['file.write']('/proc/self/fd/3', dict(values=values, failed='_errors' in pillar) | json) %}`

// pillarResponse holds the values that were requested from Salt's pillar. It is the JSON that salt-call prints when it
// renders pillarTemplate.
type pillarResponse struct {
	Values []any `json:"values"` // one for each key: a string, json.Number or bool, otherwise nil
	Failed bool  `json:"failed"` // part of the pillar failed to render or decrypt
}

// saltMask is what Salt 3008 puts in place of a pillar value.
const saltMask = "**********"

// readPillarSecrets reads secrets from Salt's pillar, and returns their values by environment variable name. The keys
// map holds the pillar key for each variable name. All keys are queried at once, because each salt-call takes seconds.
func readPillarSecrets(ctx context.Context, saltDir string, keys map[string]string) (map[string]string, error) {
	values := make(map[string]string, len(keys))
	if len(keys) == 0 {
		return values, nil
	}
	names := slices.Sorted(maps.Keys(keys))
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = keys[name]
	}
	response, err := callUntilContextDone(ctx, func() (pillarResponse, error) {
		return queryPillar(ctx, saltDir, list)
	})
	if err != nil {
		return nil, fmt.Errorf("secret %s: ask for the pillar: %w", names[0], err)
	}
	// Even a key that is present may then hold a default or a value that is still encrypted.
	if response.Failed {
		return nil, fmt.Errorf("secret %s: the machine's pillar has errors: see the Salt master's log", names[0])
	}
	for i, name := range names {
		switch value := response.Values[i]; value {
		case nil, "":
			return nil, fmt.Errorf("secret %s: the machine's pillar has no text at %s", name, keys[name])
		case saltMask:
			return nil, fmt.Errorf("secret %s: the machine's pillar has only Salt's mask at %s", name, keys[name])
		default:
			values[name] = fmt.Sprint(value)
		}
	}
	return values, nil
}

// queryPillar runs salt-call, which fetches the pillar from the master. The response has one value for each key.
func queryPillar(ctx context.Context, saltDir string, keys []string) (pillarResponse, error) {
	encoded, err := json.Marshal(keys)
	if err != nil {
		return pillarResponse{}, err
	}
	args := append(saltConfigOptions(saltDir),
		"--no-return-event", "--log-level=quiet",
		"slsutil.renderer", "default_renderer=jinja", "string="+pillarTemplate,
		// The keys are in base64, because salt-call reads its arguments as YAML and would turn 007 into 7.
		"encoded_keys="+base64.StdEncoding.EncodeToString(encoded),
		// Cutting the values limits the response's size. A value this long can't be an environment variable anyway.
		fmt.Sprint("max_length=", maxVariableSize),
	)
	reader, writer, err := newOutputPipe()
	if err != nil {
		return pillarResponse{}, err
	}
	defer reader.Close()
	cmd := exec.CommandContext(ctx, "salt-call", args...)
	cmd.ExtraFiles = []*os.File{writer}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		reader.Close()
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	err = cmd.Start()
	writer.Close()
	if err != nil {
		return pillarResponse{}, err
	}
	const maxEscape = len(`\ud83d\ude00`) // longest JSON encoding of one character
	maxResponseSize := int64(len(keys)+1) * int64(maxVariableSize*maxEscape)
	decoder := json.NewDecoder(io.LimitReader(reader, maxResponseSize))
	decoder.UseNumber()
	var response pillarResponse
	decodeErr := decoder.Decode(&response)
	reader.Close()
	if err := cmd.Wait(); err != nil {
		return pillarResponse{}, fmt.Errorf("salt-call: %w: try salt-call pillar.ls on the machine", err)
	}
	if decodeErr != nil || len(response.Values) != len(keys) { // decodeErr may quote a value
		return pillarResponse{}, errors.New("salt-call gave no valid answer")
	}
	return response, nil
}

// saltConfigDirForKey returns the minion's configuration directory, given the path of its key. For example, it returns
// /etc/salt for /etc/salt/pki/minion/minion.pem. It returns "" if that directory has no entry named "minion", which is
// the minion's configuration file.
func saltConfigDirForKey(keyPath string) string {
	if keyPath == "" {
		return ""
	}
	dir := filepath.Dir(filepath.Dir(filepath.Dir(keyPath)))
	if _, err := os.Stat(filepath.Join(dir, "minion")); err != nil {
		return ""
	}
	return dir
}
