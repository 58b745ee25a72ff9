package spawn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/wrapper/internal/envfile"
)

// maxSecretFileSize is the size limit of a file with secrets, in bytes.
const maxSecretFileSize = 1 << 20

// maxVariableSize is the most bytes that Linux allows for one environment variable, counting "NAME=VALUE" and a final
// NUL. The kernel calls it MAX_ARG_STRLEN. It is 128 KiB on most machines.
var maxVariableSize = 32 * os.Getpagesize()

// readSecrets reads a job's secrets from files on this machine or from Salt's pillar, and returns their values by
// environment variable name. Warnings and errors name the secret, but never show its value.
func readSecrets(
	ctx context.Context, secrets map[string]model.Secret, minion SaltMinion,
) (values map[string]string, warnings []string, _ error) {
	values = make(map[string]string, len(secrets))
	pillarKeys := make(map[string]string) // by variable name
	names := slices.Sorted(maps.Keys(secrets))
	for _, name := range names {
		secret := secrets[name]
		if secret.Pillar != "" {
			pillarKeys[name] = secret.Pillar
			continue
		}
		read, err := callUntilContextDone(ctx, func() (secretValue, error) {
			return readSecretValueFromFile(name, secret)
		})
		if err != nil {
			return nil, nil, fmt.Errorf("secret %s: %s: %w", name, secretPath(secret), err)
		}
		values[name] = read.value
		if read.warning != "" {
			warnings = append(warnings, fmt.Sprintf("secret %s: %s: %s", name, secretPath(secret), read.warning))
		}
	}

	fromPillar, err := readPillarSecrets(ctx, minion, pillarKeys)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(values, fromPillar)

	for _, name := range names {
		if err := validateEnvVariable(name, values[name]); err != nil {
			return nil, nil, fmt.Errorf("secret %s: %w", name, err)
		}
	}
	return values, warnings, nil
}

// ProcessWithWarning is a Process whose command can run, but has a problem that users should see.
type ProcessWithWarning struct {
	Process
	Warning string
}

// withWarnings attaches the warnings to p. It returns p itself if there are none.
func withWarnings(p Process, warnings []string) Process {
	if len(warnings) == 0 {
		return p
	}
	return &ProcessWithWarning{p, strings.Join(warnings, "; ")}
}

// validateEnvVariable returns an error if value can't be passed in the environment.
func validateEnvVariable(name, value string) error {
	if strings.ContainsRune(value, 0) {
		return errors.New("holds a NUL character")
	}
	if len(name)+len("=\x00")+len(value) > maxVariableSize {
		return fmt.Errorf("is too long for an environment variable (%d KiB with its name): "+
			"let the command read it from a file", maxVariableSize>>10)
	}
	return nil
}

// callUntilContextDone calls fn and returns its result. If ctx is done first, it returns an error and leaves fn
// running, because a call into a dead file system can't be interrupted.
func callUntilContextDone[T any](ctx context.Context, fn func() (T, error)) (T, error) {
	var value, zero T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = fn()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return zero, errors.New("no answer in time")
	}
}

// secretValue is a secret that was read from a file. warning is set if the file may have been misread.
type secretValue struct{ value, warning string }

// readSecretValueFromFile returns the value of a secret that is configured with the "file" or "env_file" setting.
func readSecretValueFromFile(name string, secret model.Secret) (secretValue, error) {
	text, err := readSecretFile(secretPath(secret))
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		// The caller adds the path to the error.
		err = pathErr.Err
	}
	if err != nil {
		return secretValue{}, err
	}

	// A plain file holds only the value. An environment file holds NAME=VALUE lines.
	if secret.EnvFile == "" {
		return secretValue{value: strings.TrimRight(text, "\r\n")}, nil
	}
	value, warning, err := envfile.Value(text, name)
	return secretValue{value, warning}, err
}

// secretPath returns the path of the file that holds a secret. Only one of File and EnvFile is ever set.
func secretPath(secret model.Secret) string { return secret.File + secret.EnvFile }

// readSecretFile returns the content of a regular file, without a byte order mark.
func readSecretFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() { // a pipe or device may block, or end early with part of the value
		return "", errors.New("is not a regular file")
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // in case it has just become a pipe
	if err != nil {
		return "", err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxSecretFileSize+1))
	if err != nil {
		return "", err
	}
	if len(content) > maxSecretFileSize {
		return "", errors.New("is larger than 1 MiB")
	}

	const byteOrderMark = "\ufeff"
	text := strings.TrimPrefix(string(content), byteOrderMark)
	if strings.TrimSpace(text) == "" {
		return "", errors.New("is empty")
	}
	return text, nil
}
