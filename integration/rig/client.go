package rig

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// page is one page of a list response.
type page[T any] struct {
	Items []T    `json:"items"`
	Next  string `json:"next_cursor"`
}

// Run is the API's description of a run, reduced to the fields that the tests need.
type Run struct {
	ID        string     `json:"id"`
	Job       string     `json:"job"`
	State     string     `json:"state"`
	Scheduled *time.Time `json:"scheduled"`
	Claimed   *time.Time `json:"claimed"`
	Ended     *time.Time `json:"ended"`
	Cause     string     `json:"cause"`
	Key       string     `json:"idempotency_key"`
	Text      string     `json:"text"`
	KilledBy  string     `json:"killed_by"`
	Parent    string     `json:"parent"`
	Subset    []string   `json:"subset"`
	Retry     struct {
		At      *time.Time `json:"at"`
		Number  int        `json:"number"`
		Next    string     `json:"next"`
		Dropped string     `json:"dropped"`
	} `json:"retry"`
}

// Target is the API's description of one machine in a run, reduced to the fields that the tests need.
type Target struct {
	Machine  string `json:"machine"`
	State    string `json:"state"`
	Code     *int   `json:"code"`
	Presumed bool   `json:"presumed"`
	Replaced bool   `json:"replaced"`
	Back     bool   `json:"back"`
	Launch   string `json:"launch"`
	Stored   int    `json:"output_bytes"`
	LeftOut  int    `json:"output_left_out"`
	Text     string `json:"text"`
	TwoHosts bool   `json:"two_hosts"`

	Started time.Time `json:"started"` // zero if the command has not started
	Ended   time.Time `json:"ended"`
}

// skipSeries is the API's description of consecutive ticks that were skipped for the same reason.
type skipSeries struct {
	Reason string    `json:"reason"`
	First  time.Time `json:"first"`
	Last   time.Time `json:"last"`
	Count  int       `json:"count"`
	Detail string    `json:"detail"`
}

type nodeStatus struct {
	Node struct {
		Name string `json:"name"`
		Role string `json:"role"`
	} `json:"node"`
	Cluster struct {
		Leader string `json:"leader"`
		Term   uint64 `json:"term"`
	} `json:"cluster"`
}

// statusError is an HTTP response with a status code of 300 or above.
type statusError struct {
	code int
	body string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.body) }

// isRejection reports whether err is a client error that a retry would not change.
func isRejection(err error) bool {
	var statusErr *statusError
	if !errors.As(err, &statusErr) {
		return false
	}
	code := statusErr.code
	return code >= 400 && code < 500 && code != http.StatusTooManyRequests && code != http.StatusRequestTimeout
}

// request sends one request to the node and returns the response body. A []byte body is sent unchanged, and any other
// body as JSON.
func (n *Node) request(ctx context.Context, method, path string, body any, header http.Header) ([]byte, error) {
	var bodyReader io.Reader
	raw, isRaw := body.([]byte)
	switch {
	case isRaw:
		bodyReader = bytes.NewReader(raw)
	case body != nil:
		encoded, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		bodyReader = bytes.NewReader(encoded)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://node/api/v1"+path, bodyReader)
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, header)
	switch {
	case isRaw:
		req.Header.Set("Content-Type", "application/octet-stream")
	case body != nil:
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := n.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		return nil, &statusError{resp.StatusCode, string(respBody)}
	}
	return respBody, nil
}

// requestAnyNode tries each live node once, until a node accepts or rejects the request. Successive calls start with
// different nodes.
func (c *Cluster) requestAnyNode(
	ctx context.Context, method, path string, body any, header http.Header,
) ([]byte, error) {
	timeout := 6 * time.Second // for a node that is paused
	if method != http.MethodGet && header.Get("Idempotency-Key") == "" {
		// A slow node could still apply an abandoned change, and so undo a later one.
		timeout = await.Limit
	}
	var errs []error
	first := int(c.nextNode.Add(1))
	for i := range c.Nodes {
		n := c.Nodes[(first+i)%len(c.Nodes)]
		if !n.Alive() {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, timeout)
		respBody, err := n.request(callCtx, method, path, body, header)
		cancel()
		if err == nil || isRejection(err) {
			return respBody, err
		}
		errs = append(errs, fmt.Errorf("%s: %w", n.Name, err))
	}
	return nil, errors.Join(append(errs, ctx.Err(), errNoResponse)...)
}

var errNoResponse = errors.New("no node answered")

// requestWithRetry repeats a request until it succeeds or is rejected, for up to await.Limit.
func (c *Cluster) requestWithRetry(
	ctx context.Context, method, path string, body any, header http.Header,
) (respBody []byte, err error) {
	for deadline := time.Now().Add(await.Limit); ; {
		respBody, err = c.requestAnyNode(ctx, method, path, body, header)
		if err == nil || isRejection(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return respBody, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// Get requests path from any node that responds, and decodes the JSON response into out.
func (c *Cluster) Get(ctx context.Context, path string, out any) error {
	b, err := c.requestWithRetry(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, out)
}

// Output returns the stored output of one machine in a run.
func (c *Cluster) Output(ctx context.Context, run, machine string) ([]byte, error) {
	path := "/runs/" + url.PathEscape(run) + "/machines/" + url.PathEscape(machine) + "/output?format=raw"
	return c.requestWithRetry(ctx, http.MethodGet, path, nil, nil)
}

// List returns the items of all pages of the list at path.
func List[T any](ctx context.Context, c *Cluster, path string) ([]T, error) {
	var all []T
	for cursor := ""; ; {
		b, err := c.requestWithRetry(ctx, http.MethodGet, path+"?limit=1000&cursor="+url.QueryEscape(cursor), nil, nil)
		if err != nil {
			return nil, err
		}
		var p page[T]
		if err := json.Unmarshal(b, &p); err != nil {
			return nil, err
		}
		all = append(all, p.Items...)
		cursor = p.Next
		if cursor == "" {
			return all, nil
		}
	}
}

// Leader returns the first node that reports itself as the leader.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	for _, n := range c.Nodes {
		if n.IsLeader(ctx) {
			return n, nil
		}
	}
	return nil, errors.New("no leader")
}

// WaitForLeader waits until a node reports itself as the leader, and returns it.
func (c *Cluster) WaitForLeader(ctx context.Context) (leader *Node, err error) {
	err = Await(ctx, "a leader", func() (err error) {
		leader, err = c.Leader(ctx)
		return err
	})
	return leader, err
}

// Term returns Raft's term as the leader reports it. It grows with each election.
func (c *Cluster) Term(ctx context.Context) (uint64, error) {
	var status nodeStatus
	err := Await(ctx, "the leader's status", func() error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		b, err := leader.request(ctx, http.MethodGet, "/status", nil, nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(b, &status)
	})
	return status.Cluster.Term, err
}

// IsLeader reports whether the node considers itself the leader. It returns false if the node does not respond within
// two seconds.
func (n *Node) IsLeader(ctx context.Context) bool {
	if !n.Alive() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var status nodeStatus
	b, err := n.request(ctx, http.MethodGet, "/status", nil, nil)
	return err == nil && json.Unmarshal(b, &status) == nil && status.Node.Role == "leader" &&
		status.Cluster.Leader == n.Name
}

// CheckKnowsLeader returns an error unless the node responds and knows a leader.
func (n *Node) CheckKnowsLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var status nodeStatus
	b, err := n.request(ctx, http.MethodGet, "/status", nil, nil)
	if err == nil {
		err = json.Unmarshal(b, &status)
	}
	if err == nil && status.Cluster.Leader == "" {
		err = errors.New("it knows none")
	}
	return err
}

// Init initializes a new cluster on this node, retrying until that succeeds.
func (n *Node) Init(ctx context.Context) error {
	return Await(ctx, "the cluster to begin", func() error {
		_, err := n.request(ctx, http.MethodPost, "/cluster/init", nil, nil)
		return err
	})
}

// CheckHealthy returns an error unless every node reports a healthy cluster that has a leader and in which all nodes
// vote.
func (c *Cluster) CheckHealthy(ctx context.Context) error {
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		b, err := n.request(ctx, http.MethodGet, "/cluster", nil, nil)
		cancel()
		if err != nil {
			return fmt.Errorf("ask %s: %w", n.Name, err)
		}
		var status struct {
			Leader  string `json:"leader"`
			Voters  int    `json:"voters"`
			Healthy bool   `json:"healthy"`
		}
		if err := json.Unmarshal(b, &status); err != nil {
			return err
		}
		if !status.Healthy || status.Leader == "" || status.Voters != len(c.Nodes) {
			return fmt.Errorf("%s sees %s", n.Name, b)
		}
	}
	return nil
}
