package pipeline

import (
	"errors"
	"fmt"
	"sync"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/signer"
)

// Passphrase is a function that returns the passphrase of the pki directory; see pki.Encryption.
type Passphrase = func(isNew bool) (string, error)

func openPKI(inv *inventory.Inventory, secret Passphrase) (*pki.Store, error) {
	options, err := PKIOptions(inv, secret)
	if err != nil {
		return nil, err
	}
	return pki.Open(inv.PKI.Dir, options)
}

// PKIOptions returns the inventory's settings for external signers and for the encryption of
// private keys.
func PKIOptions(inv *inventory.Inventory, secret Passphrase) (pki.Options, error) {
	options := pki.Options{Signers: map[string]pki.Signer{}}
	for _, described := range inv.PKI.Signers {
		s, err := signer.New(described)
		if err != nil {
			return options, fmt.Errorf("signer %q at %s: %w", described.Kind, described.Place, err)
		}
		for _, name := range described.Authorities {
			if !inv.Kubernetes() && name != plan.AuthorityEtcd {
				continue // without Kubernetes, only the etcd CA is used
			}
			options.Signers[name] = s
		}
	}
	if e := inv.PKI.Encryption; e != nil {
		options.Encryption = &pki.Encryption{Recipients: e.Recipients, IdentityFile: e.IdentityFile, Place: e.Place}
		if e.Passphrase {
			options.Encryption.Passphrase = secret
		}
	}
	return options, nil
}

// PKIError turns the result of plan.Plan.CheckPKI into the error that ends a command.
func PKIError(problem *plan.Problem) error {
	if problem == nil {
		return nil
	}
	return &exit.Error{Code: exit.Failure, Err: errors.New(render.WithCode(problem.Summary, problem.Code)), Advice: problem.Hint}
}

// VerifyPKI opens the pki directory and compares it with the keys observed in the cluster.
func VerifyPKI(inv *inventory.Inventory, secret Passphrase, observed plan.Observed) error {
	store, err := openPKI(inv, secret)
	if err != nil {
		return err
	}
	return PKIError(plan.PKIPlan(inv, store).CheckPKI(observed))
}

// AskOnce wraps a passphrase function and caches its first result. A command that opens the pki
// directory twice then prompts only once.
func AskOnce(ask Passphrase) Passphrase {
	var once sync.Once
	var answer string
	var err error
	return func(isNew bool) (string, error) {
		once.Do(func() { answer, err = ask(isNew) })
		return answer, err
	}
}
