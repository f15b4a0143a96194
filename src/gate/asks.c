/* SPDX-License-Identifier: Apache-2.0 */
/* Questions about settings of buckets and objects: the gateway has none, and says so as S3 does. */
#include "gate/internal.h"

#include <string.h>

#define ASKS_OWNER "<Owner><ID>zcache</ID><DisplayName>zcache</DisplayName></Owner>"

struct asks {
    const char *name;
    bool of_object;
    const char *xml;  /* the document; NULL: an error with */
    const char *code; /* this code */
};

static const struct asks asks[] = {
    {"location", false, "<LocationConstraint" GATE_NS "/>", NULL},
    {"versioning", false, "<VersioningConfiguration" GATE_NS "/>", NULL},
    {"accelerate", false, "<AccelerateConfiguration" GATE_NS "/>", NULL},
    {"logging", false, "<BucketLoggingStatus" GATE_NS "/>", NULL},
    {"notification", false, "<NotificationConfiguration" GATE_NS "/>", NULL},
    {"requestPayment", false,
     "<RequestPaymentConfiguration" GATE_NS "><Payer>BucketOwner</Payer>"
     "</RequestPaymentConfiguration>",
     NULL},
    {"acl", true,
     "<AccessControlPolicy" GATE_NS ">" ASKS_OWNER "<AccessControlList><Grant><Grantee "
     "xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\">"
     "<ID>zcache</ID><DisplayName>zcache</DisplayName></Grantee>"
     "<Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>",
     NULL},
    {"tagging", true, "<Tagging" GATE_NS "><TagSet/></Tagging>", NULL},
    {"tagging", false, NULL, "NoSuchTagSet"},
    {"retention", true, NULL, "InvalidRequest"},
    {"legal-hold", true, NULL, "InvalidRequest"},
    {"cors", false, NULL, "NoSuchCORSConfiguration"},
    {"encryption", false, NULL, "ServerSideEncryptionConfigurationNotFoundError"},
    {"lifecycle", false, NULL, "NoSuchLifecycleConfiguration"},
    {"object-lock", false, NULL, "ObjectLockConfigurationNotFoundError"},
    {"ownershipControls", false, NULL, "OwnershipControlsNotFoundError"},
    {"policy", false, NULL, "NoSuchBucketPolicy"},
    {"policyStatus", false, NULL, "NoSuchBucketPolicy"},
    {"publicAccessBlock", false, NULL, "NoSuchPublicAccessBlockConfiguration"},
    {"replication", false, NULL, "ReplicationConfigurationNotFoundError"},
    {"website", false, NULL, "NoSuchWebsiteConfiguration"},
};

/* An ACL is alike for both. */
static bool asks_is(const struct asks *a, const struct gate_req *r)
{
    return gate_target_get(&r->target, a->name) &&
           (a->of_object == (*r->key != '\0') || strcmp(a->name, "acl") == 0);
}

bool gate_asks(struct gate_req *r)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(asks); i++) {
        struct zc_buf b = {0};
        if (!asks_is(&asks[i], r))
            continue;
        if (!asks[i].xml) {
            gate_fail_as(r, asks[i].of_object ? 400 : 404, asks[i].code,
                         "There is no such configuration.");
            return true;
        }
        zc_buf_adds(&b, GATE_XML);
        zc_buf_adds(&b, asks[i].xml);
        gate_answer_xml(r, &b);
        return true;
    }
    return false;
}
