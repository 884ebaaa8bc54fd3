// Runs the controllers of cert-manager that issue certificates with ACME, with an authority, or self-signed.
//
// cert-manager publishes its controllers as a Go module, but not the program that starts them. This program starts them with
// cert-manager's default settings. It has no webhook, no leader election and no server for metrics.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/cert-manager/cert-manager/pkg/controller"
	"github.com/cert-manager/cert-manager/pkg/logs"
	"k8s.io/apimachinery/pkg/api/resource"

	// Each of these packages registers a controller or a kind of issuer.
	_ "github.com/cert-manager/cert-manager/pkg/controller/acmechallenges"
	_ "github.com/cert-manager/cert-manager/pkg/controller/acmeorders"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/acme"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/revisionmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/clusterissuers"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/acme"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
)

// Number of objects that each controller works on at a time.
const workers = 5

func main() {
	logs.InitLogs()
	err := run(logs.NewContext(context.Background(), logs.Log), readOptions())
	fmt.Fprintln(os.Stderr, "testbed-cert-manager:", err)
	os.Exit(1)
}

// Reads the flags, which have the same names as cert-manager's own flags.
func readOptions() controller.ContextOptions {
	var options controller.ContextOptions
	flags := flag.NewFlagSet("testbed-cert-manager", flag.ExitOnError)
	flags.StringVar(&options.Kubeconfig, "kubeconfig", "", "the cluster")
	flags.StringVar(&options.ClusterResourceNamespace, "cluster-resource-namespace", "", "the namespace with the Secrets of ClusterIssuers")
	flags.StringVar(&options.HTTP01SolverImage, "acme-http01-solver-image", "", "the image with testbed-acme-solver")
	flags.BoolVar(&options.EnableGatewayAPI, "enable-gateway-api", false, "whether solvers may use HTTPRoutes")
	flags.BoolVar(&options.EnableOwnerRef, "enable-certificate-owner-ref", false, "whether a Certificate owns its Secret")
	nameServer := flags.String("acme-http01-solver-nameservers", "", "the only name server for hostnames")
	// The program ends if a flag is malformed.
	_ = flags.Parse(os.Args[1:])

	options.HTTP01SolverNameservers = []string{*nameServer}
	options.HTTP01SolverResourceRequestCPU = resource.MustParse("10m")
	options.HTTP01SolverResourceLimitsCPU = resource.MustParse("100m")
	options.HTTP01SolverResourceRequestMemory = resource.MustParse("64Mi")
	options.HTTP01SolverResourceLimitsMemory = resource.MustParse("64Mi")
	options.ACMEHTTP01SolverRunAsNonRoot = true
	// In spite of its name, this pause also applies to checks of HTTP-01 solvers.
	options.DNS01CheckRetryPeriod = 10 * time.Second
	options.MaxConcurrentChallenges = 60
	options.CertificateRequestMinimumBackoffDuration = time.Hour
	options.CertificateRequestMaximumBackoffDuration = 32 * time.Hour
	return options
}

// Runs all registered controllers until one of them ends.
func run(ctx context.Context, options controller.ContextOptions) error {
	factory, err := controller.NewContextFactory(ctx, options)
	if err != nil {
		return err
	}
	ended := make(chan error)
	for name, construct := range controller.Known() {
		one, err := construct(factory)
		if err != nil {
			return fmt.Errorf("controller %s: %w", name, err)
		}
		go func() { ended <- fmt.Errorf("controller %s has ended: %v", name, one.Run(workers, ctx)) }()
	}
	// Start the watches last, because each controller adds the watches that it needs.
	shared, err := factory.Build()
	if err != nil {
		return err
	}
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	shared.HTTP01ResourceMetadataInformersFactory.Start(ctx.Done())
	if options.EnableGatewayAPI {
		shared.GWShared.Start(ctx.Done())
	}
	return <-ended
}
