package runfiles

import (
	"errors"
	"io"
	"os"
	"strings"
)

// errNotLockFile reports that a job's lockfile setting names an existing file that is not a lock, such as a script.
// Using that file as a lock would destroy it.
var errNotLockFile = errors.New(
	"this file is not a lock: it holds more than a process id. Set lockfile to a path that does not exist")

// maxLockFileSize is the size limit of a lock file, in bytes. It is ample for a PID and some white space.
const maxLockFileSize = 64

// openCustomLockFile opens or creates the file named by a job's lockfile setting. It rejects a file that contains
// anything but a PID.
//
// keepFile is true if the file already existed and was empty. Other programs may lock that file too, so the caller must
// not remove it.
func openCustomLockFile(path string) (f *os.File, keepFile bool, err error) {
	f, created, err := openOrCreate(path)
	if err != nil || created {
		return f, false, err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, 0, maxLockFileSize+1))
	if err == nil && !isLockFileContent(text) {
		err = errNotLockFile
	}
	if err != nil {
		f.Close()
		return nil, false, err
	}
	keepFile = len(text) == 0
	return f, keepFile, nil
}

// isLockFileContent reports whether text could be the content of a lock file, which holds only digits and white space.
// It accepts several numbers, because the file may contain parts of two PIDs while its owner changes.
func isLockFileContent(text []byte) bool {
	return len(text) <= maxLockFileSize && strings.Trim(string(text), "0123456789 \r\n") == ""
}
