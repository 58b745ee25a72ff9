package ui

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// clusterData is the template data of the Cluster page, which shows the nodes and the configuration.
type clusterData struct {
	api.Cluster
	Headline       string
	Checks         []api.Check // health checks that need attention
	Config         api.ConfigDetail
	ConfigErrors   int
	DifferingNodes string // nodes whose files differ from the pushed configuration
}

func buildClusterPage(ctx context.Context, p *page) (string, any, error) {
	data := &clusterData{}
	var err error
	if data.Cluster, err = p.pageReq.Cluster(ctx); err != nil {
		return "", nil, err
	}

	health, err := p.pageReq.Health(ctx)
	if err != nil {
		return "", nil, err
	}
	for _, c := range health.Checks {
		repeatsHeadline := c.Check == "quorum" && c.Level == api.LevelWarn && len(p.DownNodes()) > 0
		if c.Level != api.LevelOK && !repeatsHeadline {
			data.Checks = append(data.Checks, c)
		}
	}

	data.Config = p.state.Config(ctx)
	for _, problem := range data.Config.Problems {
		if problem.Level == "error" {
			data.ConfigErrors++
		}
	}
	if data.Config.Source == api.SourcePushed {
		data.DifferingNodes = nodesWithOtherConfig(&data.Cluster, data.Config.Digest)
	}

	data.Headline = capitalize(p.clusterHeadline(data))
	p.Title = data.Headline
	return "cluster", data, nil
}

// nodesWithOtherConfig returns a comma-separated list of the nodes whose configuration files don't match digest.
func nodesWithOtherConfig(c *api.Cluster, digest string) string {
	var names []string
	for i := range c.Members {
		m := &c.Members[i]
		if m.ConfigDigest != "" && m.ConfigDigest != digest {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, ", ")
}

func (p *page) clusterHeadline(c *clusterData) string {
	prefix := ""
	switch {
	case slices.ContainsFunc(c.Checks, func(check api.Check) bool { return check.Level == api.LevelFail }):
		prefix = "Unhealthy: "
	case p.Frame.Overload != "":
		prefix = "Overloaded: "
	case c.Healthy && c.ConfigErrors == 0 && (c.CanLose > 0 || c.Voters == 1):
		prefix = "Healthy: "
	}
	switch {
	case c.NotMemberReason != "": // holds the reason why the node is not a member
		return "This node is not part of a cluster"
	case c.Leader == "":
		return "There is no leader"
	case c.Voters == 1:
		return prefix + "a single node"
	case c.CanLose == 0:
		return prefix + "the cluster can't lose another node"
	default:
		return prefix + "the cluster can lose " + formatNumber(c.CanLose) + " of " + formatNumber(c.Voters) + " nodes"
	}
}

// SignedMillis formats a number of milliseconds with its sign, such as "+12 ms". It returns "" if millis is nil.
func (p *page) SignedMillis(millis *int64) string {
	switch {
	case millis == nil:
		return ""
	case *millis < 0:
		return "\u2212" + strconv.FormatInt(-*millis, 10) + " ms"
	default:
		return "+" + strconv.FormatInt(*millis, 10) + " ms"
	}
}

// LeaderSince returns the time when the current leader took over, or 0 if that is unknown.
func (p *page) LeaderSince(c *clusterData) api.Time {
	if c.LeaderTenureMillis == nil {
		return 0
	}
	return p.Frame.Now - api.Time(*c.LeaderTenureMillis) // LeaderTenureMillis is how long the node has been the leader
}

func transferLeadership(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	_, err := pageReq.TransferLeader(ctx, r.PostFormValue("to"))
	return "/ui/cluster", err
}
