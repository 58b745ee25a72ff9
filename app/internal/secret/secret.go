// Package secret reads passwords and keys from the file or environment variable that the settings name. It keeps no
// state and starts no goroutines.
package secret

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// Read returns a secret from the environment variable that envVar names, or from the file at filePath if envVar is "".
// Trailing line breaks in the file are ignored. Nothing is cached, so a secret can be changed while the node runs.
//
// settingPrefix is used only in error messages. With the prefix "password", they refer to password_file or
// password_env.
func Read(settingPrefix, filePath, envVar string) (string, error) {
	// No error may include the variable's name or the path, because a user may have put the secret itself there by
	// mistake.
	if envVar != "" {
		text, ok := os.LookupEnv(envVar)
		if !ok {
			return "", fmt.Errorf("the environment variable named in %s_env is not set", settingPrefix)
		}
		return text, nil
	}

	b, err := os.ReadFile(filePath)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // drop the path
	}
	if err != nil {
		return "", fmt.Errorf("read the file in %s_file: %w", settingPrefix, err)
	}
	text := strings.TrimRight(string(b), "\r\n")
	if text == "" {
		return "", fmt.Errorf("the file in %s_file is empty", settingPrefix)
	}
	return text, nil
}
