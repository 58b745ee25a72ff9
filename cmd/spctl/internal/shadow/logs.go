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

// pythonTimeLayout is the time format in the Python Saltpeter's logs. A fraction may follow the seconds.
const pythonTimeLayout = "2006-01-02 15:04:05-07:00"

// maxEntryLength is the length of the longest log line that is parsed as a LogEntry. An entry has only a job name, a
// machine name and a few words, so longer lines are command output.
const maxEntryLength = 64 << 10

// ReadLogs reads the Python Saltpeter's job logs in dir, including rotated and compressed ones. It skips files whose
// last modification is earlier than the given time.
func ReadLogs(dir string, since time.Time) (*RunLog, error) {
	paths, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.log*"))
	if err != nil {
		return nil, fmt.Errorf("access %s: %w", dir, err)
	}
	records := &RunLog{}
	found := false
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		found = true
		if info.ModTime().Before(since) {
			continue
		}
		if err := records.readLog(path, since); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
	}
	if !found {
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
	name := filepath.Base(path)
	job := name[:strings.LastIndex(name, ".log")]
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

// parseLogLine parses one line of a job's log. It returns false if the line is not one of the Python Saltpeter's own
// messages about a run, such as its start. An entry without its own timestamp gets lastTime, the time of the previous
// entry.
func parseLogLine(job string, line []byte, lastTime time.Time) (LogEntry, bool) {
	text, isHeader := bytes.CutSuffix(bytes.TrimRight(line, "\r\n"), []byte(" ################"))
	if !isHeader {
		run, hasPrefix := strings.CutPrefix(string(bytes.TrimRight(line, "\r\n")), "!!!!!! No targets matched for ")
		run, hasSuffix := strings.CutSuffix(run, " !!!!!!")
		ok := hasPrefix && hasSuffix && isRunID(job, run) && !lastTime.IsZero()
		return LogEntry{Kind: NoTargets, Run: run, At: lastTime}, ok
	}
	for _, form := range [...]struct {
		prefix string
		kind   LogEntryKind
	}{{"###### Starting ", Started}, {"###### Overlap detected on ", Overlapped}} {
		rest, ok := strings.CutPrefix(string(text), form.prefix)
		atIndex := strings.LastIndex(rest, " at ")
		if !ok || atIndex < 0 {
			continue
		}
		e := LogEntry{Kind: form.kind, Run: rest[:atIndex]}
		var err error
		if e.At, err = time.Parse(pythonTimeLayout, rest[atIndex+4:]); err != nil {
			return e, false
		}
		if !isRunID(job, e.Run) { // the line may have the form "RUN on MACHINE"
			onIndex := strings.LastIndex(e.Run, " on ")
			if onIndex < 0 || e.Kind != Started {
				return e, false
			}
			e.Kind, e.Run = Launched, e.Run[:onIndex]
		}
		return e, isRunID(job, e.Run)
	}
	return LogEntry{}, false
}

// isRunID reports whether text is a run ID of the given job: the job's name, an underscore and digits.
func isRunID(job, text string) bool {
	digits, ok := strings.CutPrefix(text, job+"_")
	return ok && digits != "" && strings.Trim(digits, "0123456789") == ""
}
