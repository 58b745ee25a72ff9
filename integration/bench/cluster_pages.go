package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	pagesJobs     = 5000
	pagesReaders  = 16
	pagesDuration = 5 * time.Second
	pagesRounds   = 3
)

// measureClusterPages measures how many pages of 50 jobs, out of 5,000, a follower serves per second. The baseline is a
// bare HTTP handler that writes the same bytes.
func measureClusterPages(ctx context.Context, b *bench) error {
	var config strings.Builder
	config.WriteString(baseConfig(1))
	for i := range pagesJobs {
		fmt.Fprintf(&config, "job-%04d: {schedule: '0 0 0 1 1 * 2099', targets: m-0, command: 'true'}\n", i)
	}
	c, err := b.startCluster(ctx, "pages", clusterNodes, config.String(), pagesJobs,
		rig.NodeSpec{Publish: rig.PublishNothing})
	if err != nil {
		return err
	}
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return err
	}
	follower := c.nodes[0]
	if follower == leader {
		follower = c.nodes[1]
	}
	var info rig.NodeInfo
	if err := follower.Call("ready", nil, &info); err != nil {
		return follower.withLogTail(err)
	}
	pageURL := "http://" + info.API + "/api/v1/jobs?limit=50&consistency="
	body, err := fetch(ctx, http.DefaultClient, pageURL+"strong")
	if err != nil {
		return err
	}
	var bareURL string
	if _, err := b.startProcess(ctx, "bare-http", body, &bareURL, nil, nil); err != nil {
		return err
	}
	stopProfile := c.startProfile("cluster-pages")
	urls := []string{bareURL, pageURL + "stale", pageURL + "strong"}
	rates := make([][]float64, len(urls))
	// The URLs take turns, so that other load on the host affects them equally.
	for range pagesRounds {
		for i, url := range urls {
			rate, err := pagesPerSecond(ctx, url)
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], rate)
		}
	}
	if err := stopProfile(); err != nil {
		return err
	}
	baseline := median(rates[0])
	stale := median(rates[1])
	strong := median(rates[2])
	b.table.add(row{
		label:        fmt.Sprintf("pages of 50 jobs (%d bytes) on a follower, stale", len(body)),
		value:        formatRate(stale),
		baseline:     formatRate(baseline),
		ratio:        stale / baseline,
		budget:       "≥ 0.4 ×", // the bare handler neither checks rights nor routes
		withinBudget: stale >= 0.4*baseline,
	})
	b.table.add(row{
		label:        "  strong",
		value:        formatRate(strong),
		baseline:     formatRate(baseline),
		ratio:        strong / baseline,
		budget:       "≥ 0.15 ×", // all three nodes sync a barrier, on the clients' cores
		withinBudget: strong >= 0.15*baseline,
	})
	return c.stop()
}

// pagesPerSecond fetches url repeatedly over persistent connections, and returns the number of responses per second.
// The constant pagesReaders sets how many requests run concurrently.
func pagesPerSecond(ctx context.Context, url string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, pagesDuration)
	defer cancel()
	transport := &http.Transport{MaxIdleConnsPerHost: pagesReaders}
	defer transport.CloseIdleConnections()
	httpClient := &http.Client{Transport: transport}
	var pages atomic.Int64
	var readErr atomic.Pointer[error]
	var wg sync.WaitGroup
	for range pagesReaders {
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, err := fetch(ctx, httpClient, url); err != nil {
					if ctx.Err() == nil {
						readErr.Store(&err)
					}
					return
				}
				pages.Add(1)
			}
		})
	}
	wg.Wait()
	if err := readErr.Load(); err != nil {
		return 0, *err
	}
	return float64(pages.Load()) / pagesDuration.Seconds(), nil
}

// fetch sends a GET request and returns the response body. Any status other than 200 is an error.
func fetch(ctx context.Context, c *http.Client, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %.200s", url, resp.Status, body)
	}
	return body, err
}
