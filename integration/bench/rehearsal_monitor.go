package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	pageBudget       = 300 * time.Millisecond
	nodeMemoryBudget = 1 << 30
	pageInterval     = 500 * time.Millisecond // between two requests for any page
)

// rehearsalPages returns the pages that are requested during a rehearsal, in turn.
func rehearsalPages() []string {
	return []string{
		"", "jobs", "jobs/" + fleetJob, "runs", "runs/LAST", "timeline", "tonight", "machines", "machines?machine=m-0",
	}
}

// monitoredNode is the process of a node. It may have ended.
type monitoredNode struct {
	pid int
	api string
}

// rehearsalMonitor samples the nodes' memory and requests their pages, in two goroutines. Its results may be read after
// stop has returned.
type rehearsalMonitor struct {
	start  time.Time
	nodes  atomic.Pointer[[]monitoredNode]
	cancel context.CancelFunc
	wg     sync.WaitGroup

	peakRSS, peakAnon []int64 // of the largest node, for each minute
	mostOpenFiles     []int   // of any node, at the start of each minute; nearly all are wrappers' connections
	pageTimes         map[string][]time.Duration
	smallestTimes     []time.Duration // of /healthz, beside each page
	slowRequests      []row           // the requests that exceeded pageBudget
	pageErrors        []row           // includes the requests to a node that was down or starting
}

func startRehearsalMonitor(ctx context.Context, nodes []*benchNode, start time.Time) *rehearsalMonitor {
	m := &rehearsalMonitor{start: start, pageTimes: map[string][]time.Duration{}}
	m.setNodes(nodes)
	ctx, m.cancel = context.WithCancel(ctx)
	m.wg.Go(func() { m.sampleMemory(ctx) })
	m.wg.Go(func() { m.requestPages(ctx) })
	return m
}

func (m *rehearsalMonitor) setNodes(nodes []*benchNode) {
	var list []monitoredNode
	for _, n := range nodes {
		list = append(list, monitoredNode{n.PID(), n.API})
	}
	m.nodes.Store(&list)
}

func (m *rehearsalMonitor) stop() {
	m.cancel()
	m.wg.Wait()
}

func (m *rehearsalMonitor) sampleMemory(ctx context.Context) {
	for sleep(ctx, time.Second) == nil {
		minute := int(time.Since(m.start).Minutes())
		for len(m.peakRSS) <= minute {
			m.peakRSS = append(m.peakRSS, 0)
			m.peakAnon = append(m.peakAnon, 0)
			m.mostOpenFiles = append(m.mostOpenFiles, m.countMostOpenFiles())
		}
		for _, n := range *m.nodes.Load() {
			// A process that has ended uses no memory.
			rss, _ := rig.ReadStatusBytes(n.pid, "VmRSS")
			anon, _ := rig.ReadStatusBytes(n.pid, "RssAnon")
			m.peakRSS[minute] = max(m.peakRSS[minute], rss)
			m.peakAnon[minute] = max(m.peakAnon[minute], anon)
		}
	}
}

// countMostOpenFiles returns the number of open files of the node that has the most.
func (m *rehearsalMonitor) countMostOpenFiles() (most int) {
	for _, n := range *m.nodes.Load() {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.pid)) // a process that has ended has none
		most = max(most, len(files))
	}
	return most
}

// requestPages requests all pages from one node, and then from the next.
func (m *rehearsalMonitor) requestPages(ctx context.Context) {
	for round := 0; ; round++ {
		for _, page := range rehearsalPages() {
			if sleep(ctx, pageInterval) != nil {
				return
			}
			nodes := *m.nodes.Load()
			firstTick := m.start.Add(30 * time.Second)
			lastTick := firstTick.Add((time.Since(firstTick) - time.Second).Truncate(fleetJobInterval))
			if strings.Contains(page, "LAST") && time.Since(lastTick) < time.Second {
				continue // there is no run yet
			}
			path := strings.Replace(page, "LAST", fmt.Sprintf("%s_%d", fleetJob, lastTick.Unix()), 1)
			m.timePage(ctx, "http://"+nodes[round%len(nodes)].api, page, path)
		}
	}
}

// timePage requests the page at path from a node. As a baseline, it requests the node's smallest answer at the same
// time.
func (m *rehearsalMonitor) timePage(ctx context.Context, nodeURL, page, path string) {
	start := time.Now()
	baseline := make(chan time.Duration, 1)
	go func() {
		_, _ = fetch(ctx, http.DefaultClient, nodeURL+"/healthz") // if the node is down, the page fails too
		baseline <- time.Since(start)
	}()
	_, err := fetch(ctx, http.DefaultClient, nodeURL+"/ui/"+path)
	elapsed := time.Since(start)
	smallest := <-baseline
	if err != nil {
		m.pageErrors = append(m.pageErrors, row{
			label: fmt.Sprintf("  second %.0f", start.Sub(m.start).Seconds()), value: fmt.Sprintf("%.150q", err),
		})
		return
	}
	m.pageTimes[page] = append(m.pageTimes[page], elapsed)
	m.smallestTimes = append(m.smallestTimes, smallest)
	if elapsed > pageBudget {
		m.slowRequests = append(m.slowRequests, row{
			label: fmt.Sprintf("  second %.0f: /ui/%s", start.Sub(m.start).Seconds(), page),
			value: formatDuration(elapsed), baseline: formatDuration(smallest) + " (/healthz)",
		})
	}
}

func (m *rehearsalMonitor) addRows(t *table) {
	peak := slices.Max(append(m.peakRSS, 0))
	t.add(row{
		label: "memory (RSS) of the largest node, peak", value: formatMiB(float64(peak)),
		budget: "< 1 GiB", withinBudget: peak < nodeMemoryBudget,
	})
	t.add(row{label: "  in each minute, MiB", value: formatMiBList(m.peakRSS)})
	t.add(row{label: "  without mapped files", value: formatMiBList(m.peakAnon)})
	t.add(row{label: "  most open files of a node", value: strings.Trim(fmt.Sprint(m.mostOpenFiles), "[]")})
	var answered []time.Duration
	for _, page := range rehearsalPages() {
		times := m.pageTimes[page]
		answered = append(answered, times...)
		slowest := percentile(times, 100)
		t.add(row{
			label: "page /ui/" + page + ": p50 / p95 / max",
			value: formatDuration(percentile(times, 50)) + " / " + formatDuration(percentile(times, 95)) + " / " +
				formatDuration(slowest),
		})
	}
	// While the nodes have no CPU to spare, /healthz waits for it once. A page waits again for each time slice that
	// it needs for 10,000 machines, and also for two other nodes.
	t.add(ratioRow("all pages, p95", percentile(answered, 95), percentile(m.smallestTimes, 95), "/healthz", 30))
	t.add(row{label: "pages that took longer", value: fmt.Sprint(len(m.slowRequests), " of ", len(answered))})
	for _, request := range m.slowRequests {
		t.add(request)
	}
	t.add(row{label: "requests for pages that failed", value: fmt.Sprint(len(m.pageErrors))})
	for _, request := range m.pageErrors {
		t.add(request)
	}
}

func formatMiBList(sizes []int64) string {
	var list []string
	for _, size := range sizes {
		list = append(list, fmt.Sprint(size>>20))
	}
	return strings.Join(list, " ")
}
