package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/fileutil"
)

// stdioPath is the file name that means standard input or standard output.
const stdioPath = "-"

type snapshotSaveFlags struct{ withOutput, stale, force bool }

// verifiedBackup describes a backup that was read to the end and verified.
type verifiedBackup struct {
	about  backup.Metadata
	totals backup.Totals
	bytes  uint64
}

// saveBackup downloads a backup to path and prints a summary. A regular file is replaced atomically. Standard output,
// devices and pipes receive the data as it arrives.
func (c *cli) saveBackup(ctx context.Context, cl *client.Client, path string, flags snapshotSaveFlags) error {
	info, err := os.Stat(path)
	exists := err == nil
	var checked verifiedBackup
	prefix := "wrote " + path
	switch {
	case path == stdioPath || (exists && c.isStdout(info)):
		if c.stdoutTTY {
			return usageErrorf("can't write a backup to a terminal").
				WithHint("redirect it: spctl snapshot save - > monday.backup")
		}
		out := c.out
		// Only the backup may go to standard output, so redirect all other output.
		c.out = c.errOut
		prefix = "wrote to standard output:"
		checked, err = runInterruptibly(ctx, func() (verifiedBackup, error) {
			return streamBackup(ctx, cl, out, flags)
		})
		if err == nil && c.quiet && !c.wantsJSONOrYAML() {
			return nil
		}
	case exists && info.IsDir():
		return usageErrorf("%s is a directory", path).
			WithHint("name a file in it: %s", filepath.Join(path, "saltpeter.backup"))
	case exists && !flags.force && isFileOrDisk(info):
		return saltpeter.Errorf(saltpeter.CodeConflict, "%s already exists", path).WithHint("--force overwrites it")
	case exists && !info.Mode().IsRegular():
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
	c.showBackup(prefix, checked)
	return nil
}

// isStdout reports whether info describes this process's standard output, as it does for /dev/stdout.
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

// saveBackupToFile downloads a backup to a temporary file, verifies it, and then moves it into place. Afterwards path
// holds either a complete backup or its previous content.
func saveBackupToFile(
	ctx context.Context, cl *client.Client, path string, flags snapshotSaveFlags,
) (checked verifiedBackup, err error) {
	target, err := resolveSymlinks(path)
	if err != nil {
		return checked, fileError("write", path, err)
	}
	f, err := fileutil.NewAtomicFile(target)
	if err != nil {
		return checked, fileError("write", path, err)
	}
	defer f.Discard()
	if err := cl.SaveSnapshot(ctx, f, flags.withOutput, flags.stale); err != nil {
		return checked, backupWriteError(path, err)
	}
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
	for range 40 { // the kernel's limit on symbolic links in one lookup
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
	// Only disks support Sync.
	if err := f.Sync(); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOTSUP) {
		return checked, fileError("write", path, err)
	}
	return checked, nil
}

// streamBackup downloads a backup to dst and verifies it along the way.
func streamBackup(
	ctx context.Context, cl *client.Client, dst io.Writer, flags snapshotSaveFlags,
) (checked verifiedBackup, err error) {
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
	if verifyErr := <-verified; err == nil && verifyErr != nil {
		err = interruptedBackupError(verifyErr)
	}
	return checked, err
}

func interruptedBackupError(err error) error {
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "the backup was interrupted: %w", err).
		WithHint("try again; the node's log has details")
}

// backupWriteError rewords a file system error so that it mentions the path that the user gave. Other errors, such as
// those from the node, are returned unchanged.
func backupWriteError(path string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return fileError("write", path, err)
	}
	return err
}

// verifyBackup reads a backup to the end, which verifies it, and returns its description.
func verifyBackup(src io.Reader) (checked verifiedBackup, err error) {
	reader := &countingReader{src: src}
	checked.about, checked.totals, err = backup.Read(reader, nil)
	checked.bytes = reader.bytes
	return checked, err
}

type countingReader struct {
	src   io.Reader
	bytes uint64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.src.Read(p)
	c.bytes += uint64(n) //nolint:gosec // n is never negative
	return n, err
}

// readBackup reads and verifies the backup at path.
func (c *cli) readBackup(ctx context.Context, path string) (verifiedBackup, error) {
	return runInterruptibly(ctx, func() (verifiedBackup, error) {
		f, err := c.openBackup(path)
		if err != nil {
			return verifiedBackup{}, err
		}
		defer f.Close()
		checked, err := verifyBackup(f)
		return checked, backupReadError(path, err)
	})
}

func (c *cli) openBackup(path string) (io.ReadCloser, error) {
	if path == stdioPath {
		if c.stdinTTY {
			return nil, usageErrorf("standard input is a terminal").
				WithHint("name a file, or redirect one: < monday.backup")
		}
		return io.NopCloser(c.in), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fileError("read", path, err)
	}
	return f, nil
}

// openSeekableBackup opens the backup at path so that it can be read more than once. Anything but a regular file, such
// as a pipe, is first copied to an unlinked temporary file.
func (c *cli) openSeekableBackup(ctx context.Context, path string) (*os.File, error) {
	return runInterruptibly(ctx, func() (*os.File, error) {
		src, err := c.openBackup(path)
		if err != nil {
			return nil, err
		}
		if f, ok := src.(*os.File); ok {
			if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
				return f, nil
			}
		}
		defer src.Close()
		f, err := os.CreateTemp("", "saltpeter-*.backup")
		if err != nil {
			return nil, fileError("copy", path, err)
		}
		_, err = io.Copy(f, src)
		if err = errors.Join(os.Remove(f.Name()), err); err != nil {
			f.Close()
			return nil, saltpeter.Errorf(saltpeter.CodeInternal, "copy %s: %w", path, err).
				WithHint("it needs space in %s; set TMPDIR to use another directory", os.TempDir())
		}
		_, err = f.Seek(0, io.SeekStart)
		return f, err
	})
}

// runInterruptibly calls f in a goroutine and returns its result, or returns early when ctx is canceled. Use it for
// calls that can block on another process, such as reading a pipe. After cancellation, the goroutine may keep running
// until spctl exits.
func runInterruptibly[T any](ctx context.Context, f func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		v, err := f()
		done <- result{v, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}
