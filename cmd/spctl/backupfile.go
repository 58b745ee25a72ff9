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

// standard stands for standard input or output where a file is named.
const standard = "-"

type saveFlags struct{ output, stale, force bool }

// saved is a backup that was checked.
type saved struct {
	about  backup.About
	totals backup.Totals
	bytes  uint64
}

// save writes a backup to where path leads: to a file as a whole, into everything else as it comes.
func (c *cli) save(ctx context.Context, cl *client.Client, path string, f saveFlags) error {
	info, err := os.Stat(path)
	there := err == nil
	var got saved
	begin := "wrote " + path
	switch {
	case path == standard || there && c.isOutput(info):
		if c.tty {
			return usage("can't write a backup to a terminal").WithHint("redirect it: spctl snapshot save - > monday.backup")
		}
		out := c.out
		c.out, begin = c.errs, "wrote to standard output:" // only the backup goes there
		got, err = unlessInterrupted(ctx, func() (saved, error) { return saveInto(ctx, cl, out, f) })
		if err == nil && c.quiet && !c.json() {
			return nil
		}
	case there && info.IsDir():
		return usage("%s is a directory", path).WithHint("name a file in it: %s", filepath.Join(path, "saltpeter.backup"))
	case there && !f.force && (info.Mode().IsRegular() || isDisk(info)):
		return saltpeter.Errorf(saltpeter.CodeConflict, "%s already exists", path).WithHint("--force overwrites it")
	case there && !info.Mode().IsRegular():
		got, err = unlessInterrupted(ctx, func() (saved, error) { return saveToDevice(ctx, cl, path, f) })
	default:
		got, err = saveFile(ctx, cl, path, f)
	}
	if err != nil {
		return err
	}
	if c.json() {
		return c.printValue(backupInfo{path, got.about, got.totals})
	}
	c.showBackup(begin, got)
	return nil
}

// isOutput reports whether a file, such as /dev/stdout, is this process's standard output.
func (c *cli) isOutput(info fs.FileInfo) bool {
	f, ok := c.out.(*os.File)
	if !ok {
		return false
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(info, own)
}

func isDisk(info fs.FileInfo) bool {
	return info.Mode()&(fs.ModeDevice|fs.ModeCharDevice) == fs.ModeDevice
}

// saveFile writes a backup that is checked, so that path leads to a whole one or to what was there.
func saveFile(ctx context.Context, cl *client.Client, path string, flags saveFlags) (got saved, err error) {
	place, err := behindLinks(path)
	if err != nil {
		return got, fileError("write", path, err)
	}
	f, err := fileutil.NewAtomicFile(place)
	if err != nil {
		return got, fileError("write", path, err)
	}
	defer f.Discard()
	if err := cl.SaveSnapshot(ctx, f, flags.output, flags.stale); err != nil {
		return got, writeError(path, err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return got, fileError("read", path, err)
	}
	if got, err = check(f); err != nil {
		return got, brokenOff(err)
	}
	if err := f.Replace(); err != nil {
		return got, fileError("write", path, err)
	}
	return got, nil
}

// behindLinks gives where the file lies that a path leads to. It need not be there yet.
func behindLinks(path string) (string, error) {
	for range 40 { // as the kernel has it
		to, err := os.Readlink(path)
		if err != nil {
			return path, nil //nolint:nilerr // it is no link
		}
		if !filepath.IsAbs(to) {
			dir, err := filepath.EvalSymlinks(filepath.Dir(path))
			if err != nil {
				return "", err
			}
			to = filepath.Join(dir, to)
		}
		path = to
	}
	return "", unix.ELOOP
}

// saveToDevice writes a backup into a device or a named pipe.
func saveToDevice(ctx context.Context, cl *client.Client, path string, flags saveFlags) (got saved, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return got, fileError("write", path, err)
	}
	defer f.Close()
	if got, err = saveInto(ctx, cl, f, flags); err != nil {
		return got, writeError(path, err)
	}
	if err := f.Sync(); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOTSUP) { // only disks can
		return got, fileError("write", path, err)
	}
	return got, nil
}

// saveInto checks a backup while it is written.
func saveInto(ctx context.Context, cl *client.Client, to io.Writer, flags saveFlags) (got saved, err error) {
	r, w := io.Pipe()
	checked := make(chan error, 1)
	go func() {
		var err error
		got, err = check(r)
		_, _ = io.Copy(io.Discard, r) // the writer must not wait
		checked <- err
	}()
	err = cl.SaveSnapshot(ctx, io.MultiWriter(to, w), flags.output, flags.stale)
	_ = w.Close() // it never fails
	if bad := <-checked; err == nil && bad != nil {
		err = brokenOff(bad)
	}
	return got, err
}

func brokenOff(err error) error {
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "the backup was interrupted: %w", err).WithHint("try again; the node's log has details")
}

// writeError names the file that people know where it can't be written, and leaves a node's errors as they are.
func writeError(path string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return fileError("write", path, err)
	}
	return err
}

// check reads a whole backup.
func check(from io.Reader) (got saved, err error) {
	counted := &counter{from: from}
	got.about, got.totals, err = backup.Read(counted, nil)
	got.bytes = counted.bytes
	return got, err
}

type counter struct {
	from  io.Reader
	bytes uint64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	c.bytes += uint64(n) //nolint:gosec // never negative
	return n, err
}

// readBackup checks the whole backup at a path.
func (c *cli) readBackup(ctx context.Context, path string) (saved, error) {
	return unlessInterrupted(ctx, func() (saved, error) {
		f, err := c.openBackup(path)
		if err != nil {
			return saved{}, err
		}
		defer f.Close()
		got, err := check(f)
		return got, explainBackup(path, err)
	})
}

func (c *cli) openBackup(path string) (io.ReadCloser, error) {
	if path == standard {
		if c.asks {
			return nil, usage("standard input is a terminal").WithHint("name a file, or redirect one: < monday.backup")
		}
		return io.NopCloser(c.in), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fileError("read", path, err)
	}
	return f, nil
}

// keepBackup opens a backup that is to be read more than once. What can't be, such as a pipe, is copied to a file that nobody else sees.
func (c *cli) keepBackup(ctx context.Context, path string) (*os.File, error) {
	return unlessInterrupted(ctx, func() (*os.File, error) {
		from, err := c.openBackup(path)
		if err != nil {
			return nil, err
		}
		if f, ok := from.(*os.File); ok {
			if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
				return f, nil
			}
		}
		defer from.Close()
		f, err := os.CreateTemp("", "saltpeter-*.backup")
		if err != nil {
			return nil, fileError("copy", path, err)
		}
		_, err = io.Copy(f, from)
		if err = errors.Join(os.Remove(f.Name()), err); err != nil {
			f.Close()
			return nil, saltpeter.Errorf(saltpeter.CodeInternal, "copy %s: %w", path, err).WithHint("it needs space in %s; set TMPDIR to use another directory", os.TempDir())
		}
		_, err = f.Seek(0, io.SeekStart)
		return f, err
	})
}

// unlessInterrupted does what may wait for another program, such as one at the other end of a pipe. After Ctrl-C only the end of spctl ends it.
func unlessInterrupted[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		v, err := do()
		done <- result{v, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}
