package shadow

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// The Python Saltpeter writes one log file per job, JOB.log. Its own entries are mixed with the output of the job's
// command. There are four kinds, in which backup_1766404800 is a run ID:
//
//	###### Starting backup_1766404800 at TIME ################
//	###### Starting backup_1766404800 on MACHINE at TIME ################
//	###### Overlap detected on backup_1766404800 at TIME ################
//	!!!!!! No targets matched for backup_1766404800 !!!!!!

// pythonTimeLayout is the time format in the Python Saltpeter's logs. A fraction may follow the seconds.
const pythonTimeLayout = "2006-01-02 15:04:05-07:00"

// maxEntryLength is the longest log line, in bytes, that can be a LogEntry. An entry has only a job name, a machine
// name and a few words, so a longer line must be command output.
const maxEntryLength = 64 << 10

// ReadLogs reads the Python Saltpeter's job logs in dir, including rotated and compressed ones. It returns the entries
// from the given time on.
func ReadLogs(dir string, since time.Time) (*RunLog, error) {
	paths, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.log*"))
	if err != nil {
		return nil, fmt.Errorf("access %s: %w", dir, err)
	}

	records := &RunLog{}
	hasLogs := false
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		hasLogs = true
		if info.ModTime().Before(since) {
			continue
		}
		if err := records.readLog(path, since); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
	}

	if !hasLogs {
		// Glob ignores errors, so check whether the directory can be read at all.
		if _, err := os.ReadDir(dir); err != nil {
			return nil, fmt.Errorf("read the old job logs: %w", err)
		}
		return nil, fmt.Errorf("%s has no job logs (JOB.log)", dir)
	}
	records.sort()
	return records, nil
}

// escapeGlob escapes the characters in dir that are special in a glob pattern.
func escapeGlob(dir string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(dir)
}

// readLog adds the entries of one log file to r, except those before the given time.
func (r *RunLog) readLog(path string, since time.Time) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var in io.Reader = f
	if strings.HasSuffix(path, ".gz") {
		if in, err = gzip.NewReader(f); err != nil {
			return err
		}
	}

	// The file has a name such as JOB.log or JOB.log.2.gz.
	name := filepath.Base(path)
	job, _, _ := strings.CutLast(name, ".log")

	lines := bufio.NewReaderSize(in, maxEntryLength)
	var lastTime time.Time
	for {
		line, err := lines.ReadSlice('\n')
		if e, ok := parseLogLine(job, line, lastTime); ok {
			lastTime = e.At
			if !e.At.Before(since) {
				r.add(job, e)
			}
		}
		for errors.Is(err, bufio.ErrBufferFull) { // skip the rest of a long line
			_, err = lines.ReadSlice('\n')
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// parseLogLine parses one line of a job's log. It returns false for a line that is not an entry of this job, such as
// command output. lastTime is the time of the previous entry, or zero if there is none.
func parseLogLine(job string, line []byte, lastTime time.Time) (LogEntry, bool) {
	const headerSuffix = " ################"
	text := string(bytes.TrimRight(line, "\r\n"))

	if message, found := cutPrefixAndSuffix(text, "###### Starting ", headerSuffix); found {
		run, at, hasTime := cutTime(message)
		// "RUN" alone is the start of the run. "RUN on MACHINE" is the launch of its command on one machine.
		kind := Started
		if !isRunID(job, run) {
			kind = Launched
			run, _, _ = strings.CutLast(run, " on ")
		}
		return LogEntry{Kind: kind, Run: run, At: at}, hasTime && isRunID(job, run)
	}
	if message, found := cutPrefixAndSuffix(text, "###### Overlap detected on ", headerSuffix); found {
		run, at, hasTime := cutTime(message)
		return LogEntry{Kind: Overlapped, Run: run, At: at}, hasTime && isRunID(job, run)
	}
	if run, found := cutPrefixAndSuffix(text, "!!!!!! No targets matched for ", " !!!!!!"); found {
		// This line has no time of its own, so it gets the time of the previous entry.
		return LogEntry{Kind: NoTargets, Run: run, At: lastTime}, !lastTime.IsZero() && isRunID(job, run)
	}
	return LogEntry{}, false
}

// cutTime splits a log message of the form "SUBJECT at TIME".
func cutTime(message string) (subject string, at time.Time, ok bool) {
	subject, timeText, found := strings.CutLast(message, " at ")
	at, err := time.Parse(pythonTimeLayout, timeText)
	return subject, at, found && err == nil
}

// cutPrefixAndSuffix returns the part of text between prefix and suffix, and reports whether text has both.
func cutPrefixAndSuffix(text, prefix, suffix string) (middle string, found bool) {
	middle, hasPrefix := strings.CutPrefix(text, prefix)
	middle, hasSuffix := strings.CutSuffix(middle, suffix)
	return middle, hasPrefix && hasSuffix
}

// isRunID reports whether text is a run ID of the given job: the job's name, an underscore and digits.
func isRunID(job, text string) bool {
	digits, ok := strings.CutPrefix(text, job+"_")
	return ok && digits != "" && strings.Trim(digits, "0123456789") == ""
}
