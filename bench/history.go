package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/bench/rig"
)

// month is a history of 30 days, as fsm's BenchmarkMonth makes it.
type month struct {
	shape, what             string
	jobs, machines, targets int
	memory                  int64 // budget
}

// histories measures a node with a month of history in each of its two shapes.
func histories(ctx context.Context, b *bench) error {
	empty, err := b.emptyRestart(ctx)
	if err != nil {
		return err
	}
	for _, m := range []month{
		{"large", "35 million results of 4,000 machines", 1, 4000, 35_000_000, 300 << 20},
		{"small", "a million runs on one machine", 400, 1, 1_000_000, 150 << 20},
	} {
		if err := b.history(ctx, m, empty); err != nil {
			return fmt.Errorf("%s: %w", m.what, err)
		}
	}
	return nil
}

func (b *bench) history(ctx context.Context, m month, empty time.Duration) error {
	var files strings.Builder
	files.WriteString(settings(m.machines, patient...))
	for i := range m.jobs {
		fmt.Fprintf(&files, "job-%05d: {schedule: never, targets: '*', command: 'true'}\n", i)
	}
	n, err := b.node(ctx, m.shape, files.String(), m.jobs, rig.PublishAnswer, 0)
	if err != nil {
		return err
	}
	if err := n.restoreMonth(ctx, m); err != nil {
		return n.explain(err)
	}
	took, err := n.restart(ctx, func(s rig.State) bool { return s.Targets >= m.targets })
	if err != nil {
		return err
	}
	b.table.add(row{what: m.what + ": kill -9 and start", figure: ms(took), limit: ms(empty) + " (an empty node)", ratio: float64(took) / float64(empty),
		budget: "≤ 5 s", ok: took <= 5*time.Second})
	profiled := n.profiled("history-" + m.shape)
	if err := n.pageRows(ctx, m); err != nil {
		return n.explain(err)
	}
	used, err := n.Usage(false)
	if err != nil {
		return err
	}
	b.table.add(row{what: "  RSS after those pages", figure: mib(float64(used.RSS)), budget: "≤ " + mib(float64(m.memory)), ok: used.RSS <= m.memory})
	b.table.add(row{what: "    anonymous", figure: mib(float64(used.Anon))})
	if used, err = n.Usage(true); err != nil {
		return err
	}
	b.table.add(row{what: "    heap in use", figure: mib(float64(used.HeapInUse))})
	b.table.add(row{what: "  a whole garbage collection", figure: ms(used.Collection), budget: "≤ 10 ms", ok: used.Collection <= 10*time.Millisecond})
	b.table.add(row{what: "    longest pause of one", figure: ms(used.LongestPause)})
	if err := n.webRows(ctx); err != nil {
		return n.explain(err)
	}
	if err := profiled(); err != nil {
		return err
	}
	return n.stop()
}

// restoreMonth brings the history as a backup, and waits until a snapshot has it.
func (n *aNode) restoreMonth(ctx context.Context, m month) error {
	path := filepath.Join(n.dir, "month.backup")
	maker := exec.CommandContext(ctx, "go", "test", "github.com/syscollective/saltpeter/fsm", "-run=^$", "-bench=^BenchmarkMonth$/"+m.shape, "-benchtime=1x",
		"-args", "-month-backup="+path)
	if said, err := maker.CombinedOutput(); err != nil {
		return fmt.Errorf("make the history: %w\n%s", err, said)
	}
	backup, err := os.Open(path)
	if err != nil {
		return err
	}
	defer backup.Close()
	c, err := n.client()
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.RestoreSnapshot(ctx, backup, false, true); err != nil {
		return err
	}
	for range 1100 { // a node's log ends with a thousand usual entries, not with the parts of a backup
		if err := n.Ask("barrier", nil, nil); err != nil {
			return err
		}
	}
	var last rig.Snapshot
	if err := n.Ask("snapshot", nil, nil); err != nil {
		return err
	}
	err = n.until(ctx, "a snapshot of the history", func(s rig.State) bool {
		if len(s.Snapshots) > 0 {
			last = s.Snapshots[len(s.Snapshots)-1]
		}
		return last.Targets >= m.targets
	})
	n.b.table.add(row{what: m.what + ": snapshot", figure: ms(last.Write) + ", " + mib(float64(last.Bytes))})
	return err
}

// pageRows measures pages from the middle of the history over HTTP, beside the smallest answer that the node has.
func (n *aNode) pageRows(ctx context.Context, m month) error {
	middle := "until=" + time.Now().AddDate(0, 0, -15).UTC().Format(time.RFC3339)
	base := "http://" + n.API + "/api/v1/"
	body, err := fetch(ctx, http.DefaultClient, base+"runs?limit=1&"+middle)
	if err != nil {
		return err
	}
	_, id, _ := strings.Cut(string(body), `"id":"`)
	id, _, _ = strings.Cut(id, `"`)
	bare, err := pageTime(ctx, base+"version?")
	if err != nil {
		return err
	}
	for _, page := range [][2]string{{"50 runs", "runs?limit=50&" + middle}, {"100 machines of a run", "runs/" + id + "/machines?limit=100"},
		{"50 runs of one machine", "runs?limit=50&machine=m-0&" + middle}} {
		if m.machines < 100 && strings.HasPrefix(page[0], "100") {
			continue
		}
		took, err := pageTime(ctx, base+page[1]+"&")
		if err != nil {
			return err
		}
		n.b.table.add(row{what: "  page of " + page[0], figure: ms(took), limit: ms(bare) + " (GET version)", ratio: float64(took) / float64(bare),
			budget: "≤ 1 ms more", ok: took-bare <= time.Millisecond})
	}
	return nil
}

// webRows measures the first request for each web page, which finds nothing remembered.
func (n *aNode) webRows(ctx context.Context) error {
	for _, page := range []string{"", "jobs", "jobs/job-00000", "runs", "timeline", "tonight", "machines", "machines?machine=m-0", "activity"} {
		began := time.Now()
		body, err := fetch(ctx, http.DefaultClient, "http://"+n.API+"/ui/"+page)
		if err != nil {
			return err
		}
		took := time.Since(began)
		n.b.table.add(row{what: "  web page /ui/" + page, figure: ms(took) + ", " + kib(float64(len(body))), budget: "≤ 300 ms", ok: took <= 300*time.Millisecond})
	}
	return nil
}

// pageTime gives the median time of a request.
func pageTime(ctx context.Context, url string) (time.Duration, error) {
	times := make([]time.Duration, 300)
	for i := range times {
		began := time.Now()
		if _, err := fetch(ctx, http.DefaultClient, url+"consistency=stale"); err != nil {
			return 0, err
		}
		times[i] = time.Since(began)
	}
	return percentile(times, 50), nil
}
