package sinks

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// rotations lists the changes that logrotate and operators make to a log file, and their expected results.
var rotations = []struct {
	name  string
	apply func(path string) error
	// rotatedSuffix is the suffix of the file that keeps the earlier records, or "" if there is no such file.
	rotatedSuffix string
	// keepsRecords is true if the earlier records stay in the log file.
	keepsRecords bool
}{
	{"rename", func(p string) error { return os.Rename(p, p+".1") }, ".1", false},
	{"rename and create", func(p string) error {
		return errors.Join(os.Rename(p, p+".1"), os.WriteFile(p, nil, 0o640))
	}, ".1", false},
	{"copytruncate", func(p string) error {
		b, err := os.ReadFile(p)
		return errors.Join(err, os.WriteFile(p+".1", b, 0o640), os.Truncate(p, 0))
	}, ".1", false},
	{"remove", os.Remove, "", false},
	{"remove the directory", func(p string) error { return os.RemoveAll(filepath.Dir(p)) }, "", false},
	{"write by hand", func(p string) error { return appendTo(p, "by hand\n") }, "", true},
}

func appendTo(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = io.WriteString(f, text)
	return errors.Join(err, f.Close())
}

func TestRotateBetweenBatches(t *testing.T) {
	for _, tt := range rotations {
		t.Run(tt.name, func(t *testing.T) {
			n, l := setUpLogFiles(t)
			path := filepath.Join(n.dir, "a.log")
			n.add(claimedEvent("a"))
			drain(t, l)
			if err := tt.apply(path); err != nil {
				t.Fatal(err)
			}
			n.add(finishedEvent("a"))
			drain(t, l)
			assertRotated(t, n, path, tt.rotatedSuffix, tt.keepsRecords, startLine("a"), endLine("a"))
		})
	}
}

func assertRotated(t *testing.T, n *fakeNode, path, rotatedSuffix string, keepsRecords bool, before, after string) {
	t.Helper()
	if keepsRecords {
		before, after = "", before+"by hand\n"+after
	}
	assertLog(t, n, "a", after)
	if rotatedSuffix == "" {
		return
	}
	if b, err := os.ReadFile(path + rotatedSuffix); err != nil || string(b) != before {
		t.Errorf("rotated file: %q, %v; want %q", b, err, before)
	}
}

// hookDisk is the real disk with two hooks. It calls beforeStat before each stat of a path, and wraps opened files with
// wrapFile.
type hookDisk struct {
	osFileSystem
	beforeStat func() error
	wrapFile   func(logFile) logFile
}

func (d *hookDisk) stat(path string) (fileID, int64, error) {
	if err := d.beforeStat(); err != nil {
		return fileID{}, 0, err
	}
	return d.osFileSystem.stat(path)
}

func (d *hookDisk) open(path string, create bool) (logFile, error) {
	f, err := d.osFileSystem.open(path, create)
	if err == nil && d.wrapFile != nil {
		f = d.wrapFile(f)
	}
	return f, err
}

// The file is rotated between two records of one batch. If the process is then killed at the end of the batch, the
// saved checkpoints must be enough to repair the new file.
func TestRotateDuringBatch(t *testing.T) {
	for _, tt := range rotations {
		for _, killed := range []bool{false, true} {
			t.Run(tt.name+map[bool]string{true: ", killed"}[killed], func(t *testing.T) {
				n, l := setUpLogFiles(t)
				path := filepath.Join(n.dir, "a.log")
				statCalls := 0
				l.disk = &hookDisk{beforeStat: func() error {
					statCalls++
					switch {
					case statCalls == 2:
						return tt.apply(path)
					case statCalls == 3 && killed:
						return errCrashed
					}
					return nil
				}}
				l.limits.flushBytes = 1 // every write is a flush
				n.add(claimedEvent("a"), finishedEvent("a"), finishedEvent("a"))
				_, err := l.processNewEvents(t.Context())
				if killed != (err != nil) {
					t.Fatalf("processNewEvents error = %v, want one only if killed", err)
				}
				if statCalls < 3 {
					t.Fatalf("%d stat calls, want at least 3", statCalls)
				}
				after := endLine("a") + endLine("a")
				if !killed {
					assertRotated(t, n, path, tt.rotatedSuffix, tt.keepsRecords, startLine("a"), after)
					return
				}
				drain(t, n.newLogFiles())
				// The rotated file is unchanged. The current file is truncated to what the rotation left, and then
				// receives all records again.
				want := startLine("a") + after
				if tt.keepsRecords {
					want = startLine("a") + "by hand\n" + want
				}
				assertLog(t, n, "a", want)
			})
		}
	}
}

func TestRotateDoesNotSplitRecord(t *testing.T) {
	n, l := setUpLogFiles(t)
	path := filepath.Join(n.dir, "a.log")
	ref := model.TargetRef{Run: 1}
	n.outputs[ref] = strings.Repeat("line\n", 100_000)
	statCalls := 0
	l.disk = &hookDisk{beforeStat: func() error {
		statCalls++
		if statCalls == 2 {
			return os.Rename(path, path+".1")
		}
		return nil
	}}
	result := model.Event{
		Type:    model.EventMachineResult,
		Job:     "a",
		Run:     "a_1",
		Machine: "m",
		Ref:     ref,
		State:   "ok",
		Millis:  baseMillis,
	}
	n.add(claimedEvent("a"), result, result, finishedEvent("a"))
	drain(t, l)
	record := "########## m from a_1 ################\n**** Exit Code 0 ******\n" + n.outputs[ref] +
		"\n####### END m from a_1 at 2026-11-23 04:26:08.000000+00:00 #########\n"
	rotated, err := os.ReadFile(path + ".1")
	if err != nil {
		t.Fatal(err)
	}
	current := mustReadLog(t, n, "a")
	if string(rotated)+current != startLine("a")+record+record+endLine("a") {
		t.Error("the rotated and current files do not add up to the written records")
	}
	if !strings.HasSuffix(string(rotated), " #########\n") || current == "" {
		t.Errorf("a record is split between files: the first ends in %q", rotated[max(0, len(rotated)-80):])
	}
}
