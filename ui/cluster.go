package ui

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// cluster is how the nodes are, and the configuration.
type cluster struct {
	api.Cluster
	Headline string
	Checks   []api.Check // what somebody should do something about
	Config   api.ConfigDetail
	Errors   int
	Others   string // the nodes whose files are others than what was pushed
	Asked    bool   // the reader wants to move the leadership
}

func clusterPage(ctx context.Context, p *page) (string, any, error) {
	it := &cluster{}
	var err error
	if it.Cluster, err = p.visit.Cluster(ctx); err != nil {
		return "", nil, err
	}
	health, err := p.visit.Health(ctx)
	if err != nil {
		return "", nil, err
	}
	for _, c := range health.Checks {
		if c.Level != api.LevelOK {
			it.Checks = append(it.Checks, c)
		}
	}
	it.Config = p.state.Config(ctx)
	for _, problem := range it.Config.Problems {
		if problem.Level == "error" {
			it.Errors++
		}
	}
	if it.Config.Source == api.SourcePushed {
		it.Others = others(&it.Cluster, it.Config.Digest)
	}
	it.Headline = p.strength(&it.Cluster)
	p.Title = it.Headline
	return "cluster", it, nil
}

// others names the nodes with other files than those of a digest.
func others(c *api.Cluster, digest string) string {
	var names []string
	for i := range c.Members {
		if m := &c.Members[i]; m.ConfigDigest != "" && m.ConfigDigest != digest {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, ", ")
}

func (p *page) strength(c *api.Cluster) string {
	word := "Healthy: "
	if !c.Healthy {
		word = ""
	}
	switch {
	case c.Forming != "":
		return "This node is not part of a cluster"
	case c.Leader == "":
		return "There is no leader"
	case c.Voters == 1:
		return word + "a single node"
	case c.CanLose == 0:
		return "The cluster can't lose another node"
	default:
		return word + "the cluster can lose " + number(c.CanLose) + " of " + number(c.Voters) + " nodes"
	}
}

// Signed writes milliseconds with their sign.
func (p *page) Signed(millis *int64) string {
	switch {
	case millis == nil:
		return ""
	case *millis < 0:
		return "\u2212" + strconv.FormatInt(-*millis, 10) + " ms"
	default:
		return "+" + strconv.FormatInt(*millis, 10) + " ms"
	}
}

// Led is since when the leader leads.
func (p *page) Led(c *cluster) api.Time {
	if c.LedMillis == nil {
		return 0
	}
	return p.Frame.Now - api.Time(*c.LedMillis)
}

func moveLeadership(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	_, err := v.TransferLeader(ctx, r.PostFormValue("to"))
	return "/ui/cluster", err
}
