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

// pythonTime is how the Python program writes a time; a fraction may follow the seconds.
const pythonTime = "2006-01-02 15:04:05-07:00"

// longestEntry bounds the lines that may be an entry: the name of a job, of a machine, and some words. Longer ones are output.
const longestEntry = 64 << 10

// ReadLogs reads the job logs of a directory, those that logrotate has moved aside included. Files that were last written before since are
// left out.
func ReadLogs(dir string, since time.Time) (*Records, error) {
	paths, err := filepath.Glob(filepath.Join(escaped(dir), "*.log*"))
	if err != nil {
		return nil, fmt.Errorf("look at %s: %w", dir, err)
	}
	records := &Records{}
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

// escaped keeps a directory's name from being a pattern.
func escaped(dir string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(dir)
}

func (r *Records) readLog(path string, since time.Time) error {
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
	lines := bufio.NewReaderSize(in, longestEntry)
	var last time.Time
	for {
		line, err := lines.ReadSlice('\n')
		if e, ok := parse(job, line, last); ok {
			last = e.At
			if !e.At.Before(since) {
				r.add(job, e)
			}
		}
		for errors.Is(err, bufio.ErrBufferFull) { // the rest of a long line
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

// parse reads a line of a job's log. One without a time has that of the entry before it.
func parse(job string, line []byte, last time.Time) (Entry, bool) {
	text, ours := bytes.CutSuffix(bytes.TrimRight(line, "\r\n"), []byte(" ################"))
	if !ours {
		run, none := strings.CutPrefix(string(bytes.TrimRight(line, "\r\n")), "!!!!!! No targets matched for ")
		run, end := strings.CutSuffix(run, " !!!!!!")
		return Entry{Kind: Empty, Run: run, At: last}, none && end && isRun(job, run) && !last.IsZero()
	}
	for _, form := range [...]struct {
		begin string
		kind  Kind
	}{{"###### Starting ", Started}, {"###### Overlap detected on ", Overlapped}} {
		rest, ok := strings.CutPrefix(string(text), form.begin)
		at := strings.LastIndex(rest, " at ")
		if !ok || at < 0 {
			continue
		}
		e := Entry{Kind: form.kind, Run: rest[:at]}
		var err error
		if e.At, err = time.Parse(pythonTime, rest[at+4:]); err != nil {
			return e, false
		}
		if !isRun(job, e.Run) { // "RUN on MACHINE"
			on := strings.LastIndex(e.Run, " on ")
			if on < 0 || e.Kind != Started {
				return e, false
			}
			e.Kind, e.Run = Launched, e.Run[:on]
		}
		return e, isRun(job, e.Run)
	}
	return Entry{}, false
}

// isRun reports whether a text is the name of a run of the job.
func isRun(job, text string) bool {
	digits, ok := strings.CutPrefix(text, job+"_")
	return ok && digits != "" && strings.Trim(digits, "0123456789") == ""
}
