//go:build system

package search

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// document is a search document about a run, with the fields that dashboards use.
type document struct {
	Job     string    `json:"job_name"`
	Run     string    `json:"job_instance"`
	At      time.Time `json:"@timestamp"`
	Code    int       `json:"return_code"`
	Machine string    `json:"machine"`
	Output  string    `json:"output"`
	Type    string    `json:"msg_type"`
	index   string
}

// fetchDocuments returns all documents in the indices named prefix-*.
func (s *Server) fetchDocuments(ctx context.Context, prefix string) ([]document, error) {
	if err := s.Request(ctx, http.MethodPost, "/"+prefix+"-*/_refresh", nil, nil); err != nil {
		return nil, err
	}
	var all []document
	path, query := "/"+prefix+"-*/_search?scroll=1m", map[string]any{"size": 5000, "sort": []string{"_doc"}}
	for {
		var page struct {
			Scroll string `json:"_scroll_id"`
			Hits   struct {
				Hits []struct {
					Index  string   `json:"_index"`
					Source document `json:"_source"`
				} `json:"hits"`
			} `json:"hits"`
		}
		if err := s.Request(ctx, http.MethodPost, path, query, &page); err != nil {
			return nil, err
		}
		if len(page.Hits.Hits) == 0 {
			return all, nil
		}
		for _, hit := range page.Hits.Hits {
			hit.Source.index = hit.Index
			all = append(all, hit.Source)
		}
		path, query = "/_search/scroll", map[string]any{"scroll": "1m", "scroll_id": page.Scroll}
	}
}

// documentKey identifies the event that a document describes. Each event has one document, except that a machine that
// was assumed lost can have more than one result.
type documentKey struct{ msgType, run, machine string }

// skipSeries is a series of ticks that were skipped for the same reason.
type skipSeries struct {
	Reason string `json:"reason"`
	Count  int    `json:"count"`
}

// expectedDocuments derives the expected documents from the cluster's history. It returns the number of documents for
// each key and, where it is known, their return code and output as one string.
func expectedDocuments(
	ctx context.Context, c *rig.Cluster, jobs []string,
) (wantCount map[documentKey]int, wantText map[documentKey]string, err error) {
	wantCount, wantText = map[documentKey]int{}, map[documentKey]string{}
	runs, err := rig.List[rig.Run](ctx, c, "/runs")
	if err != nil {
		return nil, nil, err
	}
	for _, run := range runs {
		targets, err := rig.List[rig.Target](ctx, c, "/runs/"+run.ID+"/machines")
		if err != nil {
			return nil, nil, err
		}
		wantCount[documentKey{"start", run.ID, ""}], wantCount[documentKey{"end", run.ID, ""}] = 1, 1
		numOK := 0
		for _, target := range targets {
			if target.Launch != "" {
				wantCount[documentKey{"machine_start", run.ID, target.Machine}] = 1
			}
			key := documentKey{"machine_result", run.ID, target.Machine}
			wantCount[key] = 1
			if target.State == "ok" || target.State == "failed" {
				wantText[key] = fmt.Sprintf("%d %s on %s: café\n", *target.Code, run.ID, target.Machine)
			}
			if target.State == "ok" {
				numOK++
			}
		}
		if run.State == "no-targets" {
			wantCount[documentKey{"no_machines", run.ID, ""}] = 1
		}
		wantText[documentKey{"end", run.ID, ""}] = fmt.Sprintf("%d Completed: %d/%d targets successful",
			min(len(targets)-numOK, 1), numOK, len(targets))
		if len(targets) == 0 {
			wantText[documentKey{"end", run.ID, ""}] = "1 Completed: 0/0 targets successful"
		}
	}
	for _, job := range jobs {
		skips, err := rig.List[skipSeries](ctx, c, "/jobs/"+job+"/skips")
		if err != nil {
			return nil, nil, err
		}
		for _, series := range skips {
			if series.Reason == "overlap" {
				wantCount[documentKey{"overlap", job, ""}] += series.Count
			}
		}
	}
	return wantCount, wantText, nil
}

// compareDocuments returns a message for each document that is missing, duplicated, unexpected, in the wrong index or
// has the wrong content.
func compareDocuments(
	wantCount map[documentKey]int, wantText map[documentKey]string, got []document,
) (problems []string) {
	gotCount := map[documentKey]int{}
	for i := range got {
		doc := &got[i]
		key := documentKey{doc.Type, doc.Run, doc.Machine}
		if doc.Type == "overlap" {
			key.run = doc.Job
		}
		gotCount[key]++
		if gotText := fmt.Sprintf("%d %s", doc.Code, doc.Output); wantText[key] != "" && wantText[key] != gotText {
			problems = append(problems, fmt.Sprintf("%v is %q, not %q", key, gotText, wantText[key]))
		}
		if !strings.HasSuffix(doc.index, doc.At.UTC().Format("-2006.01.02")) {
			problems = append(problems, fmt.Sprintf("%v of %s is in %s", key, doc.At, doc.index))
		}
	}
	for key, n := range wantCount {
		if gotCount[key] != n {
			problems = append(problems, fmt.Sprintf("%v: %d documents, not %d", key, gotCount[key], n))
		}
	}
	for key, n := range gotCount {
		if wantCount[key] == 0 {
			problems = append(problems, fmt.Sprintf("%v: %d documents of what did not happen", key, n))
		}
	}
	return problems
}
