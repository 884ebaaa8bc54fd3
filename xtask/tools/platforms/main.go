// Runs code of other projects for the tests of the step `platforms`.
//
//	testbed-platforms records OLD NEW  prints the records that remain after external-dns has planned a change between two lists of addresses
//	testbed-platforms zone LIST...     prints the records that remain after external-dns has planned each list of DNSEndpoints in turn
//	testbed-platforms flux FILE        applies a file to the cluster of KUBECONFIG and waits until its objects are healthy, as Flux does
//	testbed-platforms convert CLASS    converts a ClusterClass in JSON from v1beta1 to v1beta2, with the functions of Cluster API
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"sigs.k8s.io/cluster-api/api/core/v1beta1"
	"sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/external-dns/endpoint"
	"sigs.k8s.io/external-dns/plan"
)

// The --txt-owner-id of all clusters.
const owner = "fleet"

func main() {
	switch {
	case len(os.Args) == 4 && os.Args[1] == "records":
		for _, record := range change(change(nil, ofIngress(os.Args[2]), "upsert-only"), ofIngress(os.Args[3]), "upsert-only") {
			fmt.Println(record.RecordType, strings.Join(record.Targets, " "))
		}
	case len(os.Args) > 2 && os.Args[1] == "zone":
		if err := printZone(os.Args[2:]); err != nil {
			log.Fatal(err)
		}
	case len(os.Args) == 3 && os.Args[1] == "flux":
		if err := applyAndWait(os.Args[2]); err != nil {
			log.Fatal(err)
		}
	case len(os.Args) == 3 && os.Args[1] == "convert":
		if err := convert(os.Args[2]); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal("unknown command; the commands are records, zone, flux and convert")
	}
}

func ofIngress(addresses string) []*endpoint.Endpoint {
	return endpoint.EndpointsForHostname("shop.example", strings.Split(addresses, ","), 0, nil, "", "ingress/shop/tenant")
}

func printZone(lists []string) error {
	var zone []*endpoint.Endpoint
	for _, text := range lists {
		var list struct {
			Items []struct {
				Spec struct{ Endpoints []*endpoint.Endpoint }
			}
		}
		if err := json.Unmarshal([]byte(text), &list); err != nil {
			return err
		}
		var desired []*endpoint.Endpoint
		for _, item := range list.Items {
			desired = append(desired, item.Spec.Endpoints...)
		}
		zone = change(zone, desired, "sync")
	}
	for _, record := range zone {
		fmt.Println(record.DNSName, record.RecordTTL, record.RecordType, strings.Join(record.Targets, " "))
	}
	return nil
}

// Applies the plan for the desired records to a zone.
func change(zone, desired []*endpoint.Endpoint, policy string) []*endpoint.Endpoint {
	wanted := plan.Plan{
		Current:        zone,
		Desired:        desired,
		Policies:       []plan.Policy{plan.Policies[policy]},
		ManagedRecords: []string{"A", "AAAA", "CNAME"},
		OwnerID:        owner,
	}
	changes := wanted.Calculate().Changes
	removed := slices.Concat(changes.Delete, changes.UpdateOld)
	zone = slices.DeleteFunc(zone, func(record *endpoint.Endpoint) bool { return slices.Contains(removed, record) })
	for _, record := range slices.Concat(changes.Create, changes.UpdateNew) {
		zone = append(zone, record.WithLabel(endpoint.OwnerLabelKey, owner))
	}
	return zone
}

func convert(text string) error {
	var old v1beta1.ClusterClass
	var class v1beta2.ClusterClass
	if err := json.Unmarshal([]byte(text), &old); err != nil {
		return err
	}
	if err := v1beta1.Convert_v1beta1_ClusterClass_To_v1beta2_ClusterClass(&old, &class, nil); err != nil {
		return err
	}
	class.APIVersion, class.Kind = v1beta2.GroupVersion.String(), old.Kind
	return json.NewEncoder(os.Stdout).Encode(class)
}
