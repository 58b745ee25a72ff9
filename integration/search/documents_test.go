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

// document is one of a run, as dashboards find it.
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

// documents gives all documents of the indices that a prefix names.
func (s *Server) documents(ctx context.Context, prefix string) ([]document, error) {
	if err := s.Ask(ctx, http.MethodPost, "/"+prefix+"-*/_refresh", nil, nil); err != nil {
		return nil, err
	}
	var all []document
	path, ask := "/"+prefix+"-*/_search?scroll=1m", map[string]any{"size": 5000, "sort": []string{"_doc"}}
	for {
		var got struct {
			Scroll string `json:"_scroll_id"`
			Hits   struct {
				Hits []struct {
					Index  string   `json:"_index"`
					Source document `json:"_source"`
				} `json:"hits"`
			} `json:"hits"`
		}
		if err := s.Ask(ctx, http.MethodPost, path, ask, &got); err != nil {
			return nil, err
		}
		if len(got.Hits.Hits) == 0 {
			return all, nil
		}
		for _, h := range got.Hits.Hits {
			h.Source.index = h.Index
			all = append(all, h.Source)
		}
		path, ask = "/_search/scroll", map[string]any{"scroll": "1m", "scroll_id": got.Scroll}
	}
}

// key is what a document tells of. Each has one, but results of a machine that was taken for lost.
type key struct{ kind, run, machine string }

// skipped is a series of starts that were left out.
type skipped struct {
	Reason string `json:"reason"`
	Count  int    `json:"count"`
}

// expected gives how many documents there must be, by the cluster's own history.
func expected(ctx context.Context, c *rig.Cluster, jobs []string) (want map[key]int, text map[key]string, err error) {
	want, text = map[key]int{}, map[key]string{}
	runs, err := rig.List[rig.Run](ctx, c, "/runs")
	if err != nil {
		return nil, nil, err
	}
	for _, r := range runs {
		targets, err := rig.List[rig.Target](ctx, c, "/runs/"+r.ID+"/machines")
		if err != nil {
			return nil, nil, err
		}
		want[key{"start", r.ID, ""}], want[key{"end", r.ID, ""}] = 1, 1
		ok := 0
		for _, t := range targets {
			if t.Launch != "" {
				want[key{"machine_start", r.ID, t.Machine}] = 1
			}
			k := key{"machine_result", r.ID, t.Machine}
			want[k] = 1
			if t.State == "ok" || t.State == "failed" {
				text[k] = fmt.Sprintf("%d %s on %s: café\n", *t.Code, r.ID, t.Machine)
			}
			if t.State == "ok" {
				ok++
			}
		}
		if r.State == "no-targets" {
			want[key{"no_machines", r.ID, ""}] = 1
		}
		text[key{"end", r.ID, ""}] = fmt.Sprintf("%d Completed: %d/%d targets successful", min(len(targets)-ok, 1), ok, len(targets))
		if len(targets) == 0 {
			text[key{"end", r.ID, ""}] = "1 Completed: 0/0 targets successful"
		}
	}
	for _, job := range jobs {
		skips, err := rig.List[skipped](ctx, c, "/jobs/"+job+"/skips")
		if err != nil {
			return nil, nil, err
		}
		for _, s := range skips {
			if s.Reason == "overlap" {
				want[key{"overlap", job, ""}] += s.Count
			}
		}
	}
	return want, text, nil
}

// compare says which documents are missing, there too often, or not as they should be.
func compare(want map[key]int, text map[key]string, got []document) (wrong []string) {
	have := map[key]int{}
	for i := range got {
		d := &got[i]
		k := key{d.Type, d.Run, d.Machine}
		if d.Type == "overlap" {
			k.run = d.Job
		}
		have[k]++
		if is := fmt.Sprintf("%d %s", d.Code, d.Output); text[k] != "" && text[k] != is {
			wrong = append(wrong, fmt.Sprintf("%v is %q, not %q", k, is, text[k]))
		}
		if !strings.HasSuffix(d.index, d.At.UTC().Format("-2006.01.02")) {
			wrong = append(wrong, fmt.Sprintf("%v of %s is in %s", k, d.At, d.index))
		}
	}
	for k, n := range want {
		if have[k] != n {
			wrong = append(wrong, fmt.Sprintf("%v: %d documents, not %d", k, have[k], n))
		}
	}
	for k, n := range have {
		if want[k] == 0 {
			wrong = append(wrong, fmt.Sprintf("%v: %d documents of what did not happen", k, n))
		}
	}
	return wrong
}
