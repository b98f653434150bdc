// Command kstatus reads Kubernetes objects as JSON from standard input, and prints a line with the status of each, as
// the library that Flux and Helm use computes it.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

func main() {
	decoder := json.NewDecoder(os.Stdin)
	for {
		var object unstructured.Unstructured
		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			log.Fatalf("cannot read an object: %v", err)
		}
		result, err := status.Compute(&object)
		if err != nil {
			log.Fatalf("cannot compute the status of a %s: %v", object.GetKind(), err)
		}
		fmt.Println(result.Status)
	}
}
