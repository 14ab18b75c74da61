package workloads

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
)

// Service is where clients reach a Service.
type Service struct {
	ClusterIP    string
	LoadBalancer []string // each as HOST:PORT
}

// ReadService returns a Service, given as NAMESPACE/NAME, of the cluster in whose pod this process runs.
func ReadService(ctx context.Context, dir, service string) (Service, error) {
	var found struct {
		Spec struct {
			ClusterIP string
			Ports     []struct{ Port int }
		}
		Status struct {
			LoadBalancer struct {
				Ingress []struct{ IP, Hostname string }
			}
		}
	}
	if err := readObject(ctx, dir, "api/v1", "services", service, &found); err != nil {
		return Service{}, fmt.Errorf("cannot read the Service %s: %w", service, err)
	}
	s := Service{ClusterIP: found.Spec.ClusterIP}
	for _, ingress := range found.Status.LoadBalancer.Ingress {
		for _, p := range found.Spec.Ports {
			s.LoadBalancer = append(s.LoadBalancer, net.JoinHostPort(cmp.Or(ingress.Hostname, ingress.IP), strconv.Itoa(p.Port)))
		}
	}
	return s, nil
}
