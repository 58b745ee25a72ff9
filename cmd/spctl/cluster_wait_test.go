package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func TestClusterWait(t *testing.T) {
	member := func(name string) api.ClusterMember {
		return api.ClusterMember{Name: name, Voter: true, Wrappers: new(0)}
	}
	status := func(members ...api.ClusterMember) *api.Cluster {
		hasObstacle := slices.ContainsFunc(members, func(m api.ClusterMember) bool { return m.UnhealthyReason() != "" })
		return &api.Cluster{Leader: "a", Voters: len(members), Members: members, Healthy: !hasObstacle}
	}
	a, b, c, down, copying := member("a"), member("b"), member("c"), member("c"), member("c")
	down.State = "unreachable"
	copying.MissingSegments = 1
	bWithoutC, cWithoutB := b, c
	bWithoutC.UnfitReason, bWithoutC.FaultyLinkTo = "has no reliable link to c", "c"
	cWithoutB.UnfitReason, cWithoutB.FaultyLinkTo = "has no reliable link to b", "b"
	brokenLink := status(a, bWithoutC, cWithoutB)
	all := status(a, b, c)
	all.FailedChecks = []api.Check{{Check: "notify"}}
	type answers = []*api.Cluster // they repeat; nil is a failed connection

	tests := []struct {
		name    string
		goal    clusterGoal
		answers answers
		seconds int
		want    string
	}{
		{"broken channel", clusterGoal{}, answers{all}, 3, "<nil>"},
		{"node starts", clusterGoal{}, append(answers{nil, nil}, slices.Repeat(answers{all}, 9)...), 4, "<nil>"},
		{"node keeps exiting", clusterGoal{}, answers{all, all, nil}, 60, "gave up"},
		{"lone founder", clusterGoal{voters: 3}, answers{status(a)}, 60, "1 of 3 voters"},
		{"node is down", clusterGoal{}, answers{status(a, b, down)}, 60, "c: does not answer"},
		{"stop that node", clusterGoal{canStop: "c"}, answers{status(a, b, down)}, 3, "<nil>"},
		{"stop another", clusterGoal{canStop: "b"}, answers{status(a, b, down)}, 60, "c: does not answer"},
		{"output is missing", clusterGoal{canStop: "b"}, answers{status(a, b, copying)}, 60, "copying output"},
		{"stop one end of a broken link", clusterGoal{canStop: "c"}, answers{brokenLink}, 3, "<nil>"},
		{"stop the node between", clusterGoal{canStop: "a"}, answers{brokenLink}, 60, "no reliable link"},
		{"two voters", clusterGoal{canStop: "b"}, answers{status(a, b)}, 0, "2 voters"},
		{"wrong name", clusterGoal{canStop: "d"}, answers{all}, 0, "no member"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began, calls := time.Now(), -1

				_, err := test.goal.await(ctx, func(context.Context) (client.Answer[api.Cluster], error) {
					calls++
					if answer := test.answers[calls%len(test.answers)]; answer != nil {
						return client.Answer[api.Cluster]{Value: *answer}, nil
					}
					return client.Answer[api.Cluster]{}, errors.New("connection refused")
				})

				seconds := int(time.Since(began).Seconds())
				if seconds != test.seconds || !strings.Contains(fmt.Sprint(err), test.want) {
					t.Errorf("got %v after %d s, want %s after %d s", err, seconds, test.want, test.seconds)
				}
			})
		})
	}
}
