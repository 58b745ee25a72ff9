package main

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// newFakeBackupServer starts a server that sends and accepts backups like a node. It returns the address, the backup
// that it sends, and a buffer with the last backup that it received.
func newFakeBackupServer(t *testing.T) (addr string, data []byte, received *bytes.Buffer) {
	t.Helper()
	var b bytes.Buffer
	w := backup.NewWriter(&b, backup.Metadata{Cluster: "c", Node: "n1"})
	if _, err := w.Write(bytes.Repeat([]byte("state"), 50_000)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	received = new(bytes.Buffer)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = w.Write(b.Bytes())
			return
		}
		received.Reset()
		_, _ = io.Copy(received, r.Body)
		const response = `{"cluster": "c", "reached": 1, "members": 1, "pushed": true, "deletes": {"runs": 12}}`
		_, _ = io.WriteString(w, response)
	}))
	t.Cleanup(srv.Close)
	return srv.URL, b.Bytes(), received
}

func TestSnapshotSaveDestinations(t *testing.T) {
	addr, want, _ := newFakeBackupServer(t)
	n, dir := apitest.New(), t.TempDir()
	inDir := func(name string) string { return filepath.Join(dir, name) }
	save := func(code int, args ...string) (out, errs string) {
		t.Helper()
		got, out, errs := runSpctl(t.Context(), n, addr, nil, append([]string{"snapshot", "save"}, args...)...)
		if got != code {
			t.Errorf("save %v: exit %d, want %d: %s", args, got, code, errs)
		}
		return out, errs
	}
	assertContent := func(name string, want []byte) {
		t.Helper()
		if got, err := os.ReadFile(inDir(name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s holds %d bytes, want %d; %v", name, len(got), len(want), err)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	t.Chdir(dir)
	if out, errs := save(0, "-"); out != string(want) || !strings.Contains(errs, "wrote to standard output") {
		t.Errorf("save -: %d bytes on stdout, stderr %q; want the snapshot and a confirmation", len(out), errs)
	}
	if out, errs := save(0, "-", "-o", "json"); out != string(want) || !strings.Contains(errs, `"sha256"`) {
		t.Errorf("save - as JSON: %d bytes on stdout, stderr %q; want the snapshot and its sha256", len(out), errs)
	}
	if list, _ := os.ReadDir(dir); len(list) > 0 {
		t.Errorf("save - created files: %v", list)
	}

	must(os.Mkdir(inDir("disk"), 0o700))
	must(os.Symlink("disk/new", inDir("dangling")))
	save(0, "dangling")
	assertContent("disk/new", want)
	must(os.WriteFile(inDir("disk/old"), []byte("old"), 0o600))
	must(os.Symlink("link", inDir("chain")))
	must(os.Symlink(inDir("disk/old"), inDir("link")))
	save(exitConflict, "chain")
	assertContent("disk/old", []byte("old"))
	save(0, "--force", "chain")
	assertContent("disk/old", want)
	for _, link := range []string{"dangling", "chain", "link"} {
		if info, err := os.Lstat(inDir(link)); err != nil || info.Mode()&os.ModeSymlink == 0 {
			t.Errorf("the link %s was replaced: %v", link, err)
		}
	}
	must(os.Symlink("disk", inDir("directory")))
	save(exitUsage, "--force", "directory")
	must(os.Symlink("ring", inDir("ring")))
	save(exitFailed, "ring")

	must(unix.Mkfifo(inDir("pipe"), 0o600))
	read := make(chan []byte)
	go func() {
		got, _ := os.ReadFile(inDir("pipe"))
		read <- got
	}()
	save(0, "pipe")
	if got := <-read; !bytes.Equal(got, want) {
		t.Errorf("read %d bytes from the pipe, want the %d of the snapshot", len(got), len(want))
	}
	// Use new device files, because a bug could replace those in /dev.
	if makeMemoryDevice(t, inDir("null"), 3) && makeMemoryDevice(t, inDir("full"), 7) {
		save(0, "null")
		if _, errs := save(exitFailed, "--force", "full"); !strings.Contains(errs, "write full: no space left") {
			t.Errorf("save to a full device: stderr = %s, want \"no space left\"", errs)
		}
	}
	for _, name := range []string{"null", "full", "pipe"} {
		if info, err := os.Lstat(inDir(name)); err == nil && info.Mode().IsRegular() {
			t.Errorf("%s was replaced by a regular file", name)
		}
	}
}

// makeMemoryDevice creates a memory device file, like /dev/null, at path. It reports whether that is permitted and the
// device can be opened.
func makeMemoryDevice(t *testing.T, path string, minor uint32) bool {
	t.Helper()
	if err := unix.Mknod(path, unix.S_IFCHR|0o600, int(unix.Mkdev(1, minor))); err != nil {
		t.Log("no devices here:", err)
		return false
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Log("no devices here:", err)
		return false
	}
	return f.Close() == nil
}

// A backup can come from a pipe. It is read completely before spctl contacts a node.
func TestSnapshotFromStandardInput(t *testing.T) {
	addr, data, received := newFakeBackupServer(t)
	n := apitest.New()
	runWithStdin := func(args ...string) (code int, out, errs string) {
		var o, e syncBuffer
		env := processEnv{
			in:         bytes.NewReader(data),
			out:        &o,
			errOut:     &e,
			now:        n.Now,
			socketPath: "/nonexistent",
			getenv:     func(string) string { return "" },
		}
		code = run(t.Context(), env, append([]string{"--addr", addr, "snapshot"}, args...))
		return code, o.String(), e.String()
	}
	code, out, errs := runWithStdin("inspect", "-")
	if code != 0 || !strings.Contains(out, "Holds     "+formatSize(uint64(len(data)))+",") {
		t.Errorf("inspect: exit %d, want 0 and the snapshot's size: %s%s", code, out, errs)
	}
	if code, _, errs := runWithStdin("restore", "-", "-y"); code != 0 || !bytes.Equal(received.Bytes(), data) {
		t.Errorf("restore: exit %d, node received %d bytes; want exit 0 and all %d: %s",
			code, received.Len(), len(data), errs)
	}
}

func TestRestoreShowsProgress(t *testing.T) { synctest.Test(t, testRestoreShowsProgress) }

func testRestoreShowsProgress(t *testing.T) {
	addr := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"restored_parts": 3}`)
	}))
	ctx, cancel := context.WithCancel(await.Context(t))
	defer cancel()
	var printed string
	c := &cli{addr: addr, dial: dialTestServer, getenv: func(string) string { return "" }}
	c.errOut = writerFunc(func(line []byte) { printed = string(line); cancel() })

	err := c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		c.showRestoreProgress(ctx, cl, 12)
		return nil
	})

	if want := "copied to the nodes: 25%\n"; err != nil || printed != want {
		t.Errorf("printed %q with the error %v, want %q", printed, err, want)
	}
}

type writerFunc func([]byte)

func (f writerFunc) Write(b []byte) (int, error) { f(b); return len(b), nil }

func TestForeignRestoreIsForeignInItsPreviewToo(t *testing.T) {
	_, data, _ := newFakeBackupServer(t)
	path := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Method == http.MethodPut && r.URL.Query().Get("foreign") != "true" {
			w.WriteHeader(http.StatusConflict)
		}
		_, _ = io.WriteString(w, `{"cluster": "c", "reached": 1, "members": 1}`)
	}))
	defer node.Close()

	code, _, errs := runSpctl(t.Context(), apitest.New(), node.URL, nil, "snapshot", "restore", path, "--foreign", "-y")

	if code != 0 {
		t.Errorf("exit %d: %s", code, errs)
	}
}

func TestRestoreDryRunAnnouncesDeletionAndPushedConfig(t *testing.T) {
	addr, data, _ := newFakeBackupServer(t)
	path := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	code, _, errs := runSpctl(t.Context(), apitest.New(), addr, nil, "snapshot", "restore", path, "--dry-run")
	for _, want := range []string{"pushed configuration becomes active", "delete about 12 runs from the restored"} {
		if code != 0 || !strings.Contains(errs, want) {
			t.Errorf("exit %d, want %q in\n%s", code, want, errs)
		}
	}
}

func TestSnapshotSaveSendsItsFlags(t *testing.T) {
	_, data, _ := newFakeBackupServer(t)
	var query atomic.Value
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query.Store(r.URL.RawQuery)
		_, _ = w.Write(data)
	}))
	defer node.Close()

	for flag, want := range map[string]string{
		"--force": "", "--with-output": "output=true", "--stale": "consistency=stale",
	} {
		for _, path := range []string{filepath.Join(t.TempDir(), "backup"), "-"} {
			code, _, errs := runSpctl(t.Context(), apitest.New(), node.URL, nil, "snapshot", "save", path, flag)
			if got := query.Load(); code != 0 || got != want {
				t.Errorf("save %s %s: exit %d, query %q, want 0 and %q: %s", path, flag, code, got, want, errs)
			}
		}
	}
}
