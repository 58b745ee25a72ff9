package wrapper

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/syscollective/saltpeter"
)

// Secrets are variables whose values stand in no file of Saltpeter's: the machine finds them after the grant, and nobody but the command sees them.

// secretLimit bounds a file with secrets, in bytes.
const secretLimit = 1 << 20

// findSecrets gives the values by the names of their variables. The error names what is missing, and no value.
func findSecrets(ctx context.Context, secrets map[string]saltpeter.Secret, saltConfig string) (map[string]string, error) {
	found := make(map[string]string, len(secrets))
	pillar := make(map[string]string) // by variable
	for name, s := range secrets {
		var err error
		switch {
		case s.Pillar != "":
			pillar[name] = s.Pillar
			continue
		case s.EnvFile != "":
			found[name], err = fromEnvFile(s.EnvFile, name)
		default:
			found[name], err = readSecret(s.File)
			found[name] = strings.TrimRight(found[name], "\r\n")
		}
		if err == nil && strings.ContainsRune(found[name], 0) {
			err = errors.New("holds a NUL character")
		}
		if err != nil {
			return nil, fmt.Errorf("secret %s: %w", name, err)
		}
	}
	return found, fromPillar(ctx, saltConfig, pillar, found)
}

// saltConfigOf finds the minion's configuration beside its key, DIR/pki/minion/minion.pem. It is empty where that is elsewhere.
func saltConfigOf(key string) string {
	dir := filepath.Dir(filepath.Dir(filepath.Dir(key)))
	if _, err := os.Stat(filepath.Join(dir, "minion")); key == "" || err != nil {
		return ""
	}
	return dir
}

func readSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		var b []byte
		if b, err = io.ReadAll(io.LimitReader(f, secretLimit+1)); err == nil && len(b) > secretLimit {
			err = errors.New("is too large")
		}
		if err == nil && len(bytes.TrimSpace(b)) == 0 {
			err = errors.New("is empty")
		}
		if err == nil {
			return string(b), nil
		}
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return "", fmt.Errorf("%s: %w", path, err)
}

// fromEnvFile reads one variable of a file such as /etc/default/NAME. Of several the last counts, as for a shell.
func fromEnvFile(path, name string) (value string, err error) {
	text, err := readSecret(path)
	if err != nil {
		return "", err
	}
	ok := false
	for line := range strings.Lines(text) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "export ")
		v, is := strings.CutPrefix(strings.TrimSpace(line), name+"=")
		if !is {
			continue
		}
		if n := len(v); n > 1 && (v[0] == '"' || v[0] == '\'') && v[n-1] == v[0] {
			v = v[1 : n-1]
		}
		value, ok = v, true
	}
	if !ok {
		return "", fmt.Errorf("%s has no line %s=", path, name)
	}
	return value, nil
}

// fromPillar asks the minion's master for all keys at once: each call takes seconds.
func fromPillar(ctx context.Context, saltConfig string, keys, found map[string]string) error {
	if len(keys) == 0 {
		return nil
	}
	var args []string
	if saltConfig != "" {
		args = []string{"-c", saltConfig}
	}
	args = append(args, "--out=json", "--log-level=quiet", "pillar.item")
	for _, key := range keys {
		args = append(args, key)
	}
	out, err := exec.CommandContext(ctx, "salt-call", args...).Output()
	if ctx.Err() != nil {
		return errors.New("the pillar with its secrets did not arrive in time")
	}
	var answer struct{ Local map[string]any }
	if err == nil {
		dec := json.NewDecoder(bytes.NewReader(out))
		dec.UseNumber() // as it is written there
		err = dec.Decode(&answer)
	}
	if err != nil {
		return fmt.Errorf("ask for the pillar with its secrets: %w", err)
	}
	for name, key := range keys {
		switch v := answer.Local[key].(type) {
		case string, json.Number, bool:
			found[name] = fmt.Sprint(v)
		}
		if found[name] == "" {
			return fmt.Errorf("secret %s: the machine's pillar has no text at %s", name, key)
		}
	}
	return nil
}
