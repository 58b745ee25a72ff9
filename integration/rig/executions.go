package rig

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// ExpectedOutput returns the bytes that the test command writes. They are pseudorandom, and depend only on the
// arguments.
func ExpectedOutput(instance, machine string, size int) []byte {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s %s", instance, machine)
	r := rand.New(rand.NewPCG(h.Sum64(), 1))
	out := make([]byte, size)
	for i := range out {
		out[i] = byte(r.Uint32())
	}
	return out
}

// logLine is one line of an execution log. It records the start or the end of a command.
type logLine struct {
	Job, instance, machine string
	pid, ppid              int
	unixNano               int64
	code                   int
	isEnd                  bool
}

// Execution is one execution of a command, according to the execution log.
type Execution struct {
	Start logLine
	end   *logLine
}

// Times returns the start and end times that the command logged. The end is zero if the command has not ended.
func (e Execution) Times() (start, end time.Time) {
	if e.end != nil {
		end = time.Unix(0, e.end.unixNano)
	}
	return time.Unix(0, e.Start.unixNano), end
}

// TargetKey identifies one machine in one run. Instance is the run's ID. The job's command may be executed at most once
// for each key.
type TargetKey struct{ Instance, Machine string }

// ReadExecutions returns all executions in the logs in dir. A malformed line is an error, because each line is written
// with a single call and then synced.
func ReadExecutions(dir string) (map[TargetKey][]Execution, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	executions := make(map[TargetKey][]Execution)
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		for text := range bytes.Lines(data) {
			line, err := parseLogLine(string(text))
			if err != nil {
				return nil, fmt.Errorf("execution log %s: %w", file.Name(), err)
			}
			if err := addLogLine(executions, line); err != nil {
				return nil, fmt.Errorf("execution log %s: %w", file.Name(), err)
			}
		}
	}
	return executions, nil
}

func parseLogLine(text string) (line logLine, err error) {
	var event string
	text = strings.TrimSuffix(text, "\n")
	n, err := fmt.Sscanf(text, "%s %s %s %s %d %d %d %d",
		&event, &line.Job, &line.instance, &line.machine, &line.pid, &line.ppid, &line.unixNano, &line.code)
	isKnownEvent := event == "start" || event == "end"
	if err != nil || n != 8 || !isKnownEvent {
		return line, fmt.Errorf("line %q: %w", text, err)
	}
	line.isEnd = event == "end"
	return line, nil
}

// addLogLine adds a start line as a new execution, or attaches an end line to the execution with the same PID.
func addLogLine(executions map[TargetKey][]Execution, line logLine) error {
	key := TargetKey{line.instance, line.machine}
	if !line.isEnd {
		executions[key] = append(executions[key], Execution{Start: line})
		return nil
	}
	for i := range executions[key] {
		if e := &executions[key][i]; e.Start.pid == line.pid && e.end == nil {
			e.end = &line
			return nil
		}
	}
	return fmt.Errorf("an end without a start: %+v", line)
}

// CountRunning returns the number of the job's commands that have started but not ended, according to the execution
// logs. It matches line prefixes instead of parsing the lines, so that tests can poll it without taking CPU time from
// the cluster.
func (c *Cluster) CountRunning(job string) (n int, err error) {
	files, err := os.ReadDir(c.ExecutionLogDir())
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(c.ExecutionLogDir(), file.Name()))
		if err != nil {
			return 0, err
		}
		for text := range bytes.Lines(data) {
			switch {
			case bytes.HasPrefix(text, []byte("start "+job+" ")):
				n++
			case bytes.HasPrefix(text, []byte("end "+job+" ")):
				n--
			}
		}
	}
	return n, err
}

// WaitForRunning waits until the number of the job's running commands is between least and most.
func (c *Cluster) WaitForRunning(ctx context.Context, job string, least, most int) error {
	return Await(ctx, "the commands of "+job, func() error {
		n, err := c.CountRunning(job)
		if err == nil && (n < least || n > most) {
			err = fmt.Errorf("%d are running", n)
		}
		return err
	})
}

// ReleaseCommands creates the job's UntilFile, so that its commands end.
func (c *Cluster) ReleaseCommands(job string) error {
	return os.WriteFile(filepath.Join(c.Dir, c.Job(job).UntilFile), nil, 0o644)
}

// CountEnded returns the number of the job's commands that ended between from and to, according to the execution logs.
func (e *Evidence) CountEnded(job string, from, to time.Time) (n int) {
	for _, executions := range e.executions {
		for _, x := range executions {
			if x.Start.Job == job && x.end != nil && x.end.unixNano >= from.UnixNano() &&
				x.end.unixNano < to.UnixNano() {
				n++
			}
		}
	}
	return n
}

// LongestPause returns the longest interval between from and to in which no command started, according to the execution
// logs.
func (e *Evidence) LongestPause(from, to time.Time) (start, end time.Time) {
	starts := []int64{from.UnixNano(), to.UnixNano()}
	for _, executions := range e.executions {
		for _, x := range executions {
			if n := x.Start.unixNano; n > from.UnixNano() && n < to.UnixNano() {
				starts = append(starts, n)
			}
		}
	}
	slices.Sort(starts)
	longest := 1
	for i := range starts {
		if i > 0 && starts[i]-starts[i-1] > starts[longest]-starts[longest-1] {
			longest = i
		}
	}
	return time.Unix(0, starts[longest-1]), time.Unix(0, starts[longest])
}
