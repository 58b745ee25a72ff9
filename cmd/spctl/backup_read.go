package main

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
)

// verifiedBackup describes a backup that was read to the end and verified.
type verifiedBackup struct {
	about  backup.Metadata
	totals backup.Totals
	bytes  uint64 // size of the backup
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

// verifyBackup reads a whole backup from src and describes it. It returns an error if the backup is damaged or
// incomplete.
func verifyBackup(src io.Reader) (checked verifiedBackup, err error) {
	reader := &countingReader{src: src}
	checked.about, checked.totals, err = backup.Read(reader, nil) // no callback: only verify
	checked.bytes = reader.bytes
	return checked, err
}

// countingReader counts the bytes that are read from src.
type countingReader struct {
	src   io.Reader
	bytes uint64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.src.Read(p)
	c.bytes += uint64(n) //nolint:gosec // n is never negative
	return n, err
}

// openBackup opens the file at path, or standard input if path is "-".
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

// openSeekableBackup opens the backup at path as a file that can be read more than once, even if path is a pipe.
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

		// Anything but a regular file may be readable only once, so make a copy.
		defer src.Close()
		return copyBackupToTempFile(src, path)
	})
}

// copyBackupToTempFile copies src to a temporary file, and returns that file ready for reading. The file disappears
// when it is closed. path is the backup's name in error messages.
func copyBackupToTempFile(src io.Reader, path string) (*os.File, error) {
	f, err := os.CreateTemp("", "saltpeter-*.backup")
	if err != nil {
		return nil, fileError("copy", path, err)
	}
	_, copyErr := io.Copy(f, src)
	removeErr := os.Remove(f.Name()) // the open file stays readable
	if err := errors.Join(removeErr, copyErr); err != nil {
		f.Close()
		return nil, model.Errorf(model.CodeInternal, "copy %s: %w", path, err).
			WithHint("it needs space in %s; set TMPDIR to use another directory", os.TempDir())
	}
	_, err = f.Seek(0, io.SeekStart)
	return f, err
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
