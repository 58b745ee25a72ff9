package rig

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// revision is the API's description of a current or earlier configuration.
type revision struct {
	Number uint64    `json:"revision"`
	Since  time.Time `json:"since"`
	Node   string    `json:"node"`
	Digest string    `json:"digest"`
}

// FindRevertedConfigs returns a violation for each configuration that became active again after another had replaced
// it, and the total number of revisions. Use it only in tests that never restore earlier files, so that any revert is a
// bug.
func (c *Cluster) FindRevertedConfigs(ctx context.Context) (violations []Violation, revisions int, err error) {
	list, err := List[revision](ctx, c, "/config/history")
	if err != nil {
		return nil, 0, err
	}
	slices.SortFunc(list, func(a, b revision) int { return int(a.Number) - int(b.Number) })
	firstByDigest := map[string]uint64{}
	for _, rev := range list {
		if earlier, known := firstByDigest[rev.Digest]; known {
			violations = append(violations, Violation{
				"config", rev.Since,
				fmt.Sprintf("revision %d has the files of revision %d again, by %s", rev.Number, earlier, rev.Node),
			})
			continue
		}
		firstByDigest[rev.Digest] = rev.Number
	}
	return violations, len(list), nil
}

// ErrWrongDefinition means that the active definition of a job is not the expected one.
var ErrWrongDefinition = errors.New("another definition is active")

// CheckActiveVersion returns an error unless the job's active definition has the given version. It works only for a job
// whose Job.Edited field is true, because only such a job has Cluster.EditVersion in its command line.
func (c *Cluster) CheckActiveVersion(ctx context.Context, job string, version int) error {
	var definition struct {
		Command string `json:"command"`
	}
	if err := c.Get(ctx, "/jobs/"+job, &definition); err != nil {
		return err
	}
	if want := fmt.Sprintf("edition-%d", version); !strings.HasSuffix(definition.Command, want) {
		return fmt.Errorf("%w: %q, not %s", ErrWrongDefinition, definition.Command, want)
	}
	return nil
}

// ReloadConfig makes the leader read its files now, and not with one of its next polls.
func (c *Cluster) ReloadConfig(ctx context.Context) error {
	_, err := c.requestWithRetry(ctx, http.MethodPost, "/config/reload", nil, nil)
	return err
}

// TransferLeadership transfers leadership to n, retrying until n is the leader.
func (c *Cluster) TransferLeadership(ctx context.Context, n *Node) error {
	return Await(ctx, n.Name+" to lead", func() error {
		if n.IsLeader(ctx) {
			return nil
		}
		_, err := c.requestAnyNode(ctx, http.MethodPost, "/cluster/transfer-leader",
			map[string]string{"to": n.Name}, nil)
		return err
	})
}

// CheckStatusContains returns an error unless the node's status response contains text.
func (n *Node) CheckStatusContains(ctx context.Context, text string) error {
	b, err := n.request(ctx, http.MethodGet, "/status", nil, nil)
	if err == nil && !strings.Contains(string(b), text) {
		err = fmt.Errorf("%s does not say %q", n.Name, text)
	}
	return err
}
