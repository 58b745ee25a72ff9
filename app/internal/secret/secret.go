// Package secret reads passwords and keys from where settings say they are. It is pure but for reading that file or variable.
package secret

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// Read gives what a variable of the environment holds, if one is named, or else a file, without the line's end. It is read anew each
// time, so that it can be changed while the node runs. what is the beginning of the settings' names: password for password_file and
// password_env. Errors name neither path nor variable: by mistake it may be the secret itself.
func Read(what, file, variable string) (string, error) {
	if variable != "" {
		text, ok := os.LookupEnv(variable)
		if !ok {
			return "", fmt.Errorf("the environment has no variable of the name in %s_env", what)
		}
		return text, nil
	}
	b, err := os.ReadFile(file)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	if err != nil {
		return "", fmt.Errorf("read the file in %s_file: %w", what, err)
	}
	text := strings.TrimRight(string(b), "\r\n")
	if text == "" {
		return "", fmt.Errorf("the file in %s_file is empty", what)
	}
	return text, nil
}
