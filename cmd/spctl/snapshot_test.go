package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/backup"
)

// backupNode answers like a node that is asked for a backup, and takes one. It gives its backup, and what it was sent.
func backupNode(t *testing.T) (addr string, whole []byte, got *bytes.Buffer) {
	t.Helper()
	var b bytes.Buffer
	w := backup.NewWriter(&b, backup.About{Cluster: "c", Node: "n1"})
	if _, err := w.Write(bytes.Repeat([]byte("state"), 50_000)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	got = new(bytes.Buffer)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = w.Write(b.Bytes())
			return
		}
		got.Reset()
		_, _ = io.Copy(got, r.Body)
		const answer = `{"cluster": "c", "reached": 1, "members": 1, "pushed": true, "deletes": {"runs": 12}}`
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(srv.Close)
	return srv.URL, b.Bytes(), got
}

func TestSnapshotSaveGoesWhereThePathLeads(t *testing.T) {
	addr, want, _ := backupNode(t)
	n, dir := apitest.New(), t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	save := func(code int, args ...string) (out, errs string) {
		t.Helper()
		got, out, errs := spctl(t.Context(), n, addr, nil, append([]string{"snapshot", "save"}, args...)...)
		if got != code {
			t.Errorf("save %v: exit %d, want %d: %s", args, got, code, errs)
		}
		return out, errs
	}
	holds := func(name string, want []byte) {
		t.Helper()
		if got, err := os.ReadFile(at(name)); err != nil || !bytes.Equal(got, want) {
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
		t.Errorf("-: %d bytes on standard output, %q on the other", len(out), errs)
	}
	if out, errs := save(0, "-", "-o", "json"); out != string(want) || !strings.Contains(errs, `"sha256"`) {
		t.Errorf("- as JSON: %d bytes on standard output, %q on the other", len(out), errs)
	}
	if list, _ := os.ReadDir(dir); len(list) > 0 {
		t.Errorf("- made a file: %v", list)
	}

	must(os.Mkdir(at("disk"), 0o700))
	must(os.Symlink("disk/new", at("dangling")))
	save(0, "dangling")
	holds("disk/new", want)
	must(os.WriteFile(at("disk/old"), []byte("old"), 0o600))
	must(os.Symlink("link", at("chain")))
	must(os.Symlink(at("disk/old"), at("link")))
	save(exitConflict, "chain")
	holds("disk/old", []byte("old"))
	save(0, "--force", "chain")
	holds("disk/old", want)
	for _, link := range []string{"dangling", "chain", "link"} {
		if info, err := os.Lstat(at(link)); err != nil || info.Mode()&os.ModeSymlink == 0 {
			t.Errorf("the link %s was replaced: %v", link, err)
		}
	}
	must(os.Symlink("disk", at("directory")))
	save(exitUsage, "--force", "directory")
	must(os.Symlink("ring", at("ring")))
	save(exitFailed, "ring")

	must(unix.Mkfifo(at("pipe"), 0o600))
	read := make(chan []byte)
	go func() {
		got, _ := os.ReadFile(at("pipe"))
		read <- got
	}()
	save(0, "pipe")
	if got := <-read; !bytes.Equal(got, want) {
		t.Errorf("%d bytes came through the pipe, want %d", len(got), len(want))
	}
	if device(t, at("null"), 3) && device(t, at("full"), 7) { // not those of /dev: a fault here would replace them
		save(0, "null")
		if _, errs := save(exitFailed, "--force", "full"); !strings.Contains(errs, "write full: no space left") {
			t.Errorf("a full device: %s", errs)
		}
	}
	for _, name := range []string{"null", "full", "pipe"} {
		if info, err := os.Lstat(at(name)); err == nil && info.Mode().IsRegular() {
			t.Errorf("%s was replaced", name)
		}
	}
}

// device makes one of the kernel's memory devices, where that is allowed and works.
func device(t *testing.T, path string, minor uint32) bool {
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

// A backup can come through a pipe: it is read whole before anything is asked.
func TestSnapshotFromStandardInput(t *testing.T) {
	addr, whole, got := backupNode(t)
	n := apitest.New()
	piped := func(args ...string) (code int, out, errs string) {
		var o, e buffer
		env := environment{in: bytes.NewReader(whole), out: &o, errs: &e, now: n.Now, socket: "/nonexistent", env: func(string) string { return "" }}
		code = run(t.Context(), env, append([]string{"--addr", addr, "snapshot"}, args...))
		return code, o.String(), e.String()
	}
	if code, out, errs := piped("inspect", "-"); code != 0 || !strings.Contains(out, "Holds     "+size(uint64(len(whole)))+",") {
		t.Errorf("inspect: exit %d, %s%s", code, out, errs)
	}
	if code, _, errs := piped("restore", "-", "-y"); code != 0 || !bytes.Equal(got.Bytes(), whole) {
		t.Errorf("restore: exit %d, the node got %d of %d bytes; %s", code, got.Len(), len(whole), errs)
	}
}

func TestRestoreDryRunAnnouncesDeletionAndPushedConfig(t *testing.T) {
	addr, data, _ := backupNode(t)
	path := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	code, _, errs := spctl(t.Context(), apitest.New(), addr, nil, "snapshot", "restore", path, "--dry-run")
	for _, want := range []string{"pushed configuration becomes active", "delete about 12 runs of the backup"} {
		if code != 0 || !strings.Contains(errs, want) {
			t.Errorf("exit %d, want %q in\n%s", code, want, errs)
		}
	}
}
