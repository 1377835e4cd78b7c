package resource

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"strings"

	"golang.org/x/crypto/nacl/secretbox"

	"github.com/kinstall/kinstall/plan/fact"
)

// ProtobufMagic begins every object that an API server stores as protobuf.
const ProtobufMagic = "k8s\x00"

// KeyOf returns the encryption key that a value in etcd names in its prefix. The returned key has
// no fingerprint. KeyOf is the inverse of StorageKey.Prefix.
func KeyOf(value []byte) StorageKey {
	const longestPrefix = 300
	rest, encrypted := strings.CutPrefix(string(value[:min(len(value), longestPrefix)]), fact.EncryptedPrefix)
	if !encrypted {
		return InTheClear()
	}
	parts := strings.SplitN(rest, ":", 4) // PROVIDER:VERSION:NAME:DATA
	if len(parts) < 4 {
		return StorageKey{Provider: "unknown"}
	}
	return StorageKey{Provider: parts[0], Name: parts[2]}
}

// KMS reports whether a KMS plugin holds the key.
func (k StorageKey) KMS() bool { return k.Provider == providerKMS }

// Decrypt returns the object in a value from etcd, and false if the value was not encrypted
// with this key and secret. The formats are those of k8s.io/apiserver/pkg/storage/value/encrypt.
func (k StorageKey) Decrypt(secret, value []byte) ([]byte, bool) {
	data, ok := bytes.CutPrefix(value, []byte(k.Prefix()))
	if !ok {
		return nil, false
	}
	switch k.Provider {
	case providerIdentity:
		return data, true
	case providerSecretbox:
		const keySize, nonceSize = 32, 24
		if len(secret) != keySize || len(data) < nonceSize {
			return nil, false
		}
		return secretbox.Open(nil, data[nonceSize:], (*[nonceSize]byte)(data), (*[keySize]byte)(secret))
	case providerAESCBC:
		return decryptAESCBC(secret, data)
	}
	return nil, false
}

// decryptAESCBC decrypts an AES-CBC value. CBC does not detect a wrong key, so the function checks
// that the result has valid padding and begins like a Kubernetes object.
func decryptAESCBC(secret, data []byte) ([]byte, bool) {
	block, err := aes.NewCipher(secret)
	if err != nil || len(data) < 2*aes.BlockSize || len(data)%aes.BlockSize != 0 {
		return nil, false
	}
	plain := make([]byte, len(data)-aes.BlockSize)
	cipher.NewCBCDecrypter(block, data[:aes.BlockSize]).CryptBlocks(plain, data[aes.BlockSize:])
	padding := int(plain[len(plain)-1])
	isObject := bytes.HasPrefix(plain, []byte(ProtobufMagic)) || bytes.HasPrefix(plain, []byte(`{"`))
	if padding == 0 || padding > aes.BlockSize || !isObject {
		return nil, false
	}
	return plain[:len(plain)-padding], true
}
