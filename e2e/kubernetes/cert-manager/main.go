// The controllers of cert-manager that issue and renew certificates, for one namespace, with the issuers CA and
// SelfSigned. It has no webhook and listens on no port, so each test can run its own.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/cert-manager/cert-manager/pkg/controller"
	"github.com/cert-manager/cert-manager/pkg/logs"

	// Each of these registers a controller or an issuer.
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/revisionmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
)

const workers = 2

func main() {
	var options controller.ContextOptions
	flag.StringVar(&options.Kubeconfig, "kubeconfig", "", "the API server; required")
	flag.StringVar(&options.Namespace, "namespace", "", "the namespace to serve; required")
	flag.BoolVar(&options.EnableOwnerRef, "enable-certificate-owner-ref", false, "Certificates own their Secrets")
	flag.Parse()
	log.Fatal(run(options))
}

// Returns when a controller ends.
func run(options controller.ContextOptions) error {
	if options.Kubeconfig == "" || options.Namespace == "" {
		return errors.New("give --kubeconfig and --namespace")
	}
	// The defaults of cert-manager.
	options.KubernetesAPIQPS = 20
	options.KubernetesAPIBurst = 50
	options.CertificateRequestMinimumBackoffDuration = time.Hour
	options.CertificateRequestMaximumBackoffDuration = 32 * time.Hour

	ctx := logs.NewContext(context.Background(), logs.Log)
	factory, err := controller.NewContextFactory(ctx, options)
	if err != nil {
		return err
	}
	shared, err := factory.Build()
	if err != nil {
		return err
	}
	ended := make(chan error)
	for name, construct := range controller.Known() {
		loop, err := construct(factory)
		if err != nil {
			return fmt.Errorf("cannot create the controller %s: %w", name, err)
		}
		go func() { ended <- fmt.Errorf("the controller %s has ended: %v", name, loop.Run(workers, ctx)) }()
	}
	// Only informers that the controllers have asked for are started.
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	return <-ended
}
