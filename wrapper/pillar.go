package wrapper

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

// pillarTemplate is rendered by salt-call. It writes a pillarAnswer to file descriptor 3 and renders to nothing.
//
// A function that returns the values, such as pillar.item, won't do. Salt 3008 masks its result, and all versions
// store it: even with --no-return-event, in the minion's job cache (cache_jobs) and in its returners.
//
// The keys arrive as base64 of a JSON list, because salt-call reads arguments as YAML and would turn 007 into 7.
// Values are cut at max_length, which is already too long for a variable, to limit the answer's size.
const pillarTemplate = `{% set values = [] %}` +
	`{% for key in (encoded_keys | base64_decode | load_json) %}` +
	`{% set value = pillar | traverse(key, none) %}` +
	`{% do values.append(value[:max_length] if value is string else value if value is number else none) %}` +
	`{% endfor %}` +
	`{% do salt['file.write']('/proc/self/fd/3', dict(values=values, failed='_errors' in pillar) | json) %}`

// pillarAnswer is the output of pillarTemplate.
type pillarAnswer struct {
	Values []any `json:"values"` // one for each key: a string, json.Number or bool, otherwise nil
	Failed bool  `json:"failed"` // part of the pillar failed to render or decrypt
}

// saltMask is what Salt 3008 puts in place of a pillar value.
const saltMask = "**********"

// readPillarSecrets returns the pillar's values for keys; both maps are indexed by variable name.
// It asks for all keys at once, because each salt-call takes seconds.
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
	answer, err := awaitResult(ctx, func() (pillarAnswer, error) { return queryPillar(ctx, saltDir, list) })
	if err != nil {
		return nil, fmt.Errorf("secret %s: ask for the pillar: %w", names[0], err)
	}
	if answer.Failed { // even a key that is present may have a default in place of its value, or be encrypted
		return nil, fmt.Errorf("secret %s: the machine's pillar has errors: see the Salt master's log", names[0])
	}
	for i, name := range names {
		switch value := answer.Values[i]; value {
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

// queryPillar runs salt-call, which fetches the pillar from the master. The answer has one value for each key.
func queryPillar(ctx context.Context, saltDir string, keys []string) (pillarAnswer, error) {
	encoded, err := json.Marshal(keys)
	if err != nil {
		return pillarAnswer{}, err
	}
	var args []string
	if saltDir != "" {
		args = []string{"-c", saltDir}
	}
	args = append(args, "--no-return-event", "--log-level=quiet", "slsutil.renderer", "default_renderer=jinja",
		"string="+pillarTemplate, "encoded_keys="+base64.StdEncoding.EncodeToString(encoded),
		fmt.Sprint("max_length=", maxVariable))
	out, in, err := outputPipe()
	if err != nil {
		return pillarAnswer{}, err
	}
	defer out.Close()
	cmd := exec.CommandContext(ctx, "salt-call", args...)
	cmd.ExtraFiles = []*os.File{in}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		out.Close()
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	err = cmd.Start()
	in.Close()
	if err != nil {
		return pillarAnswer{}, err
	}
	const maxEscape = len(`\ud83d\ude00`) // of one character in JSON
	decoder := json.NewDecoder(io.LimitReader(out, int64(len(keys)+1)*int64(maxVariable*maxEscape)))
	decoder.UseNumber()
	var answer pillarAnswer
	decodeErr := decoder.Decode(&answer)
	out.Close()
	if err := cmd.Wait(); err != nil {
		return pillarAnswer{}, fmt.Errorf("salt-call: %w: try salt-call pillar.ls on the machine", err)
	}
	if decodeErr != nil || len(answer.Values) != len(keys) { // decodeErr may quote a value
		return pillarAnswer{}, errors.New("salt-call gave no valid answer")
	}
	return answer, nil
}

// saltConfigOf returns the minion's configuration directory if its key is DIR/pki/minion/minion.pem, otherwise "".
func saltConfigOf(key string) string {
	dir := filepath.Dir(filepath.Dir(filepath.Dir(key)))
	if _, err := os.Stat(filepath.Join(dir, "minion")); key == "" || err != nil {
		return ""
	}
	return dir
}
