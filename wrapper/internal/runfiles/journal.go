package runfiles

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// JournalEntry is the journal's record of a command that may be running. It has enough information to find the command
// after its wrapper has died. It holds no credentials, so a reader of the journal can't impersonate the wrapper.
type JournalEntry struct {
	Run        string `json:"run"`     // the run ID
	RunNum     uint64 `json:"run_num"` // the run's number in the cluster
	Target     uint32 `json:"target"`  // this machine's index among the run's machines
	Job        string `json:"job"`
	Launch     string `json:"launch"`      // the ID of the launch that brought the run to this machine
	BootID     string `json:"boot_id"`     // identifies the boot during which the command started
	PID        int    `json:"pid"`         // the command's PID, which is also its process group ID
	StartTime  uint64 `json:"start"`       // the command's start time, in clock ticks since boot
	WrapperPID int    `json:"wrapper_pid"` // the wrapper's PID
	// WrapperStartTime is the wrapper's start time, in clock ticks since boot.
	WrapperStartTime uint64 `json:"wrapper_start"`
}

// Journal records on disk which commands may be running.
type Journal interface {
	// Write stores an entry. Once it has returned nil, the entry survives even if the wrapper dies.
	Write(entry JournalEntry) error
	// Remove deletes an entry, after its command has ended or failed to start.
	Remove(entry JournalEntry) error
	// Orphans returns the entries of commands that are still running although their wrapper has died.
	Orphans() ([]JournalEntry, error)
}

// FileJournal is a Journal that keeps one JSON file per command. Files are written atomically, but not synced to disk.
// A sync could delay the start, and is not needed because no command survives a power loss.
type FileJournal struct {
	dir       string
	reserve   diskSpaceReserve // spare files in dir, for use when the disk is full
	bootID    string
	pid       int    // this wrapper's PID
	startTime uint64 // this wrapper's start time, in clock ticks since boot
}

// NewFileJournal returns the journal in a wrapper's state directory. currentBootID identifies the machine's current
// boot, so that entries from before a reboot can be ignored.
func NewFileJournal(stateDir, currentBootID string) *FileJournal {
	dir := filepath.Join(stateDir, "journal")
	j := &FileJournal{dir: dir, reserve: diskSpaceReserve(dir), bootID: currentBootID, pid: os.Getpid()}
	// On an error, startTime stays 0, which matches any process with this PID.
	if self, err := procfs.ReadStat(j.pid); err == nil {
		j.startTime = self.StartTime
	}
	return j
}

// entryPath includes the launch, because two clusters may use the same run number on one machine.
func (j *FileJournal) entryPath(entry JournalEntry) string {
	return filepath.Join(j.dir, fmt.Sprintf("%d-%d-%s.json", entry.RunNum, entry.Target, entry.Launch))
}

// Write implements Journal. It replaces any earlier entry for the same run and target. If entry.Wrapper is 0, Write
// records the current process as the command's wrapper.
func (j *FileJournal) Write(entry JournalEntry) error {
	if entry.WrapperPID == 0 {
		entry.WrapperPID = j.pid
		entry.WrapperStartTime = j.startTime
	}
	encoded, err := json.Marshal(entry)
	if err != nil {
		return fmt.Errorf("encode journal entry: %w", err)
	}
	if err := os.MkdirAll(j.dir, 0o700); err != nil {
		return fmt.Errorf("make journal: %w", err)
	}

	path := j.entryPath(entry)
	tempPath := path + ".new"
	err = writeAndRename(tempPath, path, encoded)
	if errors.Is(err, unix.ENOSPC) {
		// The disk is full, so overwrite a spare file, which already has a disk block.
		if err = j.reserve.moveSpareFileTo(tempPath); err == nil {
			err = writeAndRename(tempPath, path, encoded)
		}
	}
	if err != nil {
		return fmt.Errorf("write journal: %w", err)
	}
	return nil
}

// writeAndRename writes data to a temporary file, which it creates if necessary, and renames that file to path.
func writeAndRename(tempPath, path string, data []byte) error {
	defer os.Remove(tempPath) // does nothing after a successful rename

	// The file is truncated only after the write, because O_TRUNC would free the disk block of a spare file.
	f, err := os.OpenFile(tempPath, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, writeErr := f.Write(data)
	truncateErr := f.Truncate(int64(len(data)))
	if err := errors.Join(writeErr, truncateErr, f.Close()); err != nil {
		return err
	}
	return os.Rename(tempPath, path)
}

// Remove implements Journal. It keeps the entry's file as a spare in the disk space reserve. If the reserve is full,
// Remove deletes the file.
func (j *FileJournal) Remove(entry JournalEntry) error {
	err := j.reserve.recycle(j.entryPath(entry))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove journal entry: %w", err)
	}
	return nil
}

// Orphans implements Journal. It returns the entries of commands that are still running although their wrapper has
// died. It also deletes the entries whose wrapper and command are both dead.
func (j *FileJournal) Orphans() ([]JournalEntry, error) {
	files, err := os.ReadDir(j.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read journal: %w", err)
	}

	var orphans []JournalEntry
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), ".json") {
			continue
		}
		path := filepath.Join(j.dir, file.Name())
		encoded, err := os.ReadFile(path)
		if err != nil {
			continue // its wrapper has just removed it
		}
		var entry JournalEntry
		if err := json.Unmarshal(encoded, &entry); err != nil {
			// Entries are written atomically, so only a power loss can have damaged this one.
			os.Remove(path)
			continue
		}

		sameBoot := entry.BootID == j.bootID
		if sameBoot && procfs.IsAlive(entry.WrapperPID, entry.WrapperStartTime) {
			continue // the wrapper is still running
		}
		if sameBoot && procfs.IsAlive(entry.PID, entry.StartTime) {
			orphans = append(orphans, entry)
		} else {
			os.Remove(path)
		}
	}
	return orphans, nil
}
