# An account with something in it.
: "${LOCKSTEP_ADDR:?name the cluster of the test}"
iam=arn:aws:iam::000000000000
key() { lockstep key create --alias "alias/$1" --description "$2" "${@:3}"; }
key orders "Addresses and notes in the orders database" --tag team=shop --tag stage=production
key invoices "Invoices in the archive, kept for ten years" --tag team=billing --multi-region
key releases "Signs what the build publishes" --key-spec ECC_NIST_P256 --key-usage SIGN_VERIFY --tag team=platform
key webhooks "Authenticates calls to partners" --key-spec HMAC_256 --key-usage GENERATE_VERIFY_MAC --tag team=shop
key old-sessions "Sessions of the shop before the rewrite"
lockstep key replicate alias/invoices eu-west-1
lockstep key rotate alias/orders
lockstep key rotation enable alias/orders --period 90
lockstep key schedule-deletion alias/old-sessions --days 14
lockstep user create shop
lockstep access-key create shop
lockstep group create developers
lockstep group add-user developers shop
lockstep role create auditor --description "Reads, and changes nothing" --trust - <<END
{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"$iam:root"},"Action":"sts:AssumeRole"}]}
END
lockstep policy create use-keys <<END
{"Version":"2012-10-17","Statement":[{"Sid":"Use","Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*"}]}
END
lockstep user policy attach shop $iam:policy/use-keys
lockstep grant create alias/orders --grantee $iam:role/auditor --operation Decrypt --name samples --context-subset table=samples
lockstep encrypt alias/orders --plaintext-text hello --context table=orders
