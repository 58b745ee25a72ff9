package main

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	searchRuns     = 128
	searchMachines = 16 // each prints 1 MiB
	searchTicking  = 20 // jobs that start each second meanwhile
)

// search measures a search for a word in 2 GiB of output, of which no two machines have the same, and how late starts are meanwhile.
func search(ctx context.Context, b *bench) error {
	var files strings.Builder
	files.WriteString(settings(searchMachines, append([]string{"output_total: 4GiB"}, patient...)...))
	files.WriteString("job: {schedule: never, targets: '*', command: 'true'}\n")
	for i := range searchTicking {
		fmt.Fprintf(&files, "tick-%d: {schedule: '* * * * * *', targets: m-0, command: 'true', %s}\n", i, overlapping)
	}
	n, err := b.node(ctx, "search", files.String(), searchTicking+1, rig.PublishAnswer, outputEach)
	if err != nil {
		return err
	}
	for range searchRuns {
		if err := n.Ask("start", "job", nil); err != nil {
			return n.explain(err)
		}
		if err := n.until(ctx, "the output", func(s rig.State) bool { return s.Unfinished == 0 }); err != nil {
			return err
		}
	}
	c, err := n.client()
	if err != nil {
		return err
	}
	defer c.Close()
	quiet, err := n.claimsDuring(func() error { return pause(ctx, 10*time.Second) })
	if err != nil {
		return err
	}
	_, read, err := readAll(filepath.Join(n.dir, "data", "segments", "output"))
	if err != nil {
		return err
	}
	profiled := n.profiled("search")
	busy, err := n.claimsDuring(func() error {
		for _, query := range []string{"q=" + rig.RareWord, "ignore_case=true&q=" + strings.ToUpper(rig.RareWord), "regexp=true&q=" + url.QueryEscape(rig.RareWord+` \w+`)} {
			if err := b.searchRows(ctx, c, query, read); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return n.explain(err)
	}
	late, before := percentile(busy.Late, 99), percentile(quiet.Late, 99)
	b.table.add(row{what: "p99 lateness of claims meanwhile", figure: ms(late), limit: ms(before) + " (without a search)", ratio: float64(late) / float64(before)})
	if err := profiled(); err != nil {
		return err
	}
	return n.stop()
}

func (b *bench) searchRows(ctx context.Context, c *client.Client, query string, read time.Duration) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return err
	}
	var first time.Duration
	began, lines := time.Now(), 0
	end, err := c.Search(ctx, values, 0, func(r client.Answer[api.FoundRun]) error {
		if lines += r.Value.Matches; first == 0 {
			first = time.Since(began)
		}
		return nil
	})
	took := time.Since(began)
	if err != nil {
		return err
	}
	if !end.Complete || lines != searchRuns*searchMachines {
		return fmt.Errorf("search %s: %d lines, %+v", query, lines, end)
	}
	b.table.add(row{what: "search in 2 GiB, " + query, figure: ms(took), limit: ms(read) + " (to read the files)", ratio: float64(took) / float64(read),
		budget: "≤ 3 s", ok: took <= 3*time.Second})
	b.table.add(row{what: "  first matches", figure: ms(first), budget: "≤ 300 ms", ok: first <= 300*time.Millisecond})
	return nil
}
