package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// stdioPath is the file name that means standard input or standard output.
const stdioPath = "-"

// snapshotSaveFlags holds the flags of spctl snapshot save.
type snapshotSaveFlags struct {
	withOutput bool // include the output of all runs
	stale      bool // save the node's local state, which works without a leader
	force      bool // overwrite an existing file or disk
}

// saveBackup downloads a backup to path and prints a summary. A regular file is replaced atomically. Standard output,
// devices and pipes receive the data as it arrives.
func (c *cli) saveBackup(ctx context.Context, cl *client.Client, path string, flags snapshotSaveFlags) error {
	info, err := os.Stat(path)
	exists := err == nil

	var checked verifiedBackup
	summaryPrefix := "wrote " + path
	switch {
	case path == stdioPath || (exists && c.isStdout(info)):
		if c.stdoutTTY {
			return usageErrorf("can't write a backup to a terminal").
				WithHint("redirect it: spctl snapshot save - > monday.backup")
		}
		// Only the backup may go to standard output, so send the summary to standard error.
		stdout := c.out
		c.out = c.errOut
		c.termWidth = c.errWidth
		summaryPrefix = "wrote to standard output:"
		checked, err = runInterruptibly(ctx, func() (verifiedBackup, error) {
			return streamBackup(ctx, cl, stdout, flags)
		})
		if err == nil && c.quiet && !c.wantsJSONOrYAML() {
			return nil
		}
	case exists && info.IsDir():
		return usageErrorf("%s is a directory", path).
			WithHint("name a file in it: %s", filepath.Join(path, "saltpeter.backup"))
	case exists && !flags.force && isFileOrDisk(info):
		return conflictErrorf("%s already exists", path).WithHint("--force overwrites it")
	case exists && !info.Mode().IsRegular():
		// Opening or writing a pipe can block without regard to ctx.
		checked, err = runInterruptibly(ctx, func() (verifiedBackup, error) {
			return saveBackupToDevice(ctx, cl, path, flags)
		})
	default:
		checked, err = saveBackupToFile(ctx, cl, path, flags)
	}
	if err != nil {
		return err
	}

	if c.wantsJSONOrYAML() {
		return c.printValue(backupInfo{path, checked.about, checked.totals})
	}
	c.printBackupSummary(summaryPrefix, checked)
	return nil
}

// isStdout reports whether the file described by info is this process's standard output. An example is /dev/stdout.
func (c *cli) isStdout(info fs.FileInfo) bool {
	f, ok := c.out.(*os.File)
	if !ok {
		return false
	}
	stdoutInfo, err := f.Stat()
	return err == nil && os.SameFile(info, stdoutInfo)
}

// isFileOrDisk reports whether info describes a regular file or a block device. Writing a backup to either would
// overwrite existing data.
func isFileOrDisk(info fs.FileInfo) bool {
	return info.Mode().IsRegular() || isBlockDevice(info)
}

func isBlockDevice(info fs.FileInfo) bool {
	return info.Mode()&(fs.ModeDevice|fs.ModeCharDevice) == fs.ModeDevice
}

// saveBackupToFile downloads a backup to the file at path. If anything fails, the file keeps its previous content.
func saveBackupToFile(
	ctx context.Context, cl *client.Client, path string, flags snapshotSaveFlags,
) (checked verifiedBackup, err error) {
	target, err := resolveSymlinks(path)
	if err != nil {
		return checked, fileError("write", path, err)
	}

	// Download to a temporary file.
	f, err := fileutil.NewAtomicFile(target)
	if err != nil {
		return checked, fileError("write", path, err)
	}
	defer f.Discard()
	if err := cl.SaveSnapshot(ctx, f, flags.withOutput, flags.stale); err != nil {
		return checked, backupWriteError(path, err)
	}

	// Verify the temporary file, and only then move it into place.
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return checked, fileError("read", path, err)
	}
	if checked, err = verifyBackup(f); err != nil {
		return checked, interruptedBackupError(err)
	}
	if err := f.Replace(); err != nil {
		return checked, fileError("write", path, err)
	}
	return checked, nil
}

// resolveSymlinks follows symbolic links at path and returns the final target, which need not exist yet.
func resolveSymlinks(path string) (string, error) {
	const maxLinks = 40 // the kernel's limit on symbolic links in one lookup
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil //nolint:nilerr // path is not a symbolic link
		}
		if !filepath.IsAbs(target) {
			dir, err := filepath.EvalSymlinks(filepath.Dir(path))
			if err != nil {
				return "", err
			}
			target = filepath.Join(dir, target)
		}
		path = target
	}
	return "", unix.ELOOP
}

// saveBackupToDevice writes a backup to a device or a named pipe.
func saveBackupToDevice(
	ctx context.Context, cl *client.Client, path string, flags snapshotSaveFlags,
) (checked verifiedBackup, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return checked, fileError("write", path, err)
	}
	defer f.Close()
	if checked, err = streamBackup(ctx, cl, f, flags); err != nil {
		return checked, backupWriteError(path, err)
	}

	err = f.Sync()
	syncUnsupported := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTSUP) // only disks support Sync
	if err != nil && !syncUnsupported {
		return checked, fileError("write", path, err)
	}
	return checked, nil
}

// streamBackup downloads a backup to dst and verifies it along the way.
func streamBackup(
	ctx context.Context, cl *client.Client, dst io.Writer, flags snapshotSaveFlags,
) (checked verifiedBackup, err error) {
	// A goroutine verifies a copy of the data, which it receives through a pipe. It sets checked before it sends its
	// error on verified.
	r, w := io.Pipe()
	verified := make(chan error, 1)
	go func() {
		var err error
		checked, err = verifyBackup(r)
		_, _ = io.Copy(io.Discard, r) // drain the pipe, so that the writer never blocks
		verified <- err
	}()

	err = cl.SaveSnapshot(ctx, io.MultiWriter(dst, w), flags.withOutput, flags.stale)
	_ = w.Close() // closing a pipe never fails
	verifyErr := <-verified
	if err == nil && verifyErr != nil {
		err = interruptedBackupError(verifyErr)
	}
	return checked, err
}

func interruptedBackupError(err error) error {
	return model.Errorf(model.CodeUnavailable, "the backup was interrupted: %w", err).
		WithHint("try again; the node's log has details")
}

// backupWriteError returns the error to show when a backup could not be saved to path. It adds path to file system
// errors, and returns other errors unchanged.
func backupWriteError(path string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return fileError("write", path, err)
	}
	return err
}
