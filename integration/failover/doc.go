// Package failover tests the main guarantee with the real programs: when the leader is killed, no start is lost or
// doubled. It needs only Go, so it is part of "make test". Package crash tries the same at every named crash point.
package failover
