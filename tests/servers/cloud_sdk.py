# SPDX-License-Identifier: Apache-2.0
"""Google's and Microsoft's SDKs as a child process of the tests, because they have a Python environment of their own.

Usage: cloud_sdk.py Google|Azure ARGUMENT...
It reads pickled (method, arguments) from stdin, and writes pickled (error, result) to stdout.
"""

import datetime
import importlib
import json
import os
import pickle
import sys
import traceback


class Sdk:
    def __init__(self):
        self.downloaded = {}

    def contents(self, bucket, prefix):
        """Tests poll this while others write, so it downloads each version once, and skips deleted objects."""
        found = {}
        for key, version in self.versions(bucket, prefix):
            try:
                if self.downloaded.get((bucket, key), [None])[0] != version:
                    self.downloaded[bucket, key] = version, b"" if key.endswith("/") else self.get(bucket, key)
                found[key[len(prefix):]] = self.downloaded[bucket, key][1]
            except Exception as error:
                if "NotFound" not in type(error).__name__:
                    raise
        return found


class Google(Sdk):
    def __init__(self, endpoint):
        from google.auth.credentials import AnonymousCredentials
        from google.cloud import storage
        super().__init__()
        self.client = storage.Client("tests", AnonymousCredentials(), client_options={"api_endpoint": endpoint})

    def create(self, bucket, _public):
        self.client.create_bucket(bucket)

    def put(self, bucket, objects, metadata, encoding):
        for key, data in objects.items():
            blob = self.client.bucket(bucket).blob(key)
            blob.metadata, blob.content_encoding = metadata, encoding
            blob.upload_from_string(data)

    def get(self, bucket, key):
        return self.client.bucket(bucket).blob(key).download_as_bytes(raw_download=True)

    def keys(self, bucket, prefix):
        return [blob.name for blob in self.client.list_blobs(bucket, prefix=prefix)]

    def versions(self, bucket, prefix):
        return [(blob.name, blob.generation) for blob in self.client.list_blobs(bucket, prefix=prefix)]

    def properties(self, bucket, key):
        blob = self.client.bucket(bucket).get_blob(key)
        return blob.content_type, blob.metadata or {}

    def put_gzip(self, bucket, key, data, media_type):
        blob = self.client.bucket(bucket).blob(key)
        blob.content_encoding = "gzip"
        blob.upload_from_string(data, media_type)

    def delete(self, bucket, key):
        self.client.bucket(bucket).delete_blob(key)

    def load_logins(self):
        importlib.import_module("google.auth.compute_engine")

    def token(self):
        """google.auth.default() would ignore a user's token_uri, and look up the project at Google."""
        from google.auth import compute_engine, identity_pool, impersonated_credentials
        from google.auth.transport.requests import Request
        from google.oauth2 import credentials, service_account
        path = os.environ.get("GOOGLE_APPLICATION_CREDENTIALS")
        if "CLOUDSDK_CONFIG" in os.environ:
            path = os.environ["CLOUDSDK_CONFIG"] + "/application_default_credentials.json"
        login = compute_engine.Credentials()
        if path:
            with open(path, encoding="utf-8") as f:
                info = json.load(f)
            login = {
                "service_account": service_account.Credentials.from_service_account_info,
                "external_account": identity_pool.Credentials.from_info,
                "authorized_user": lambda info, scopes: credentials.Credentials.from_authorized_user_info(
                    info, scopes).with_token_uri(info["token_uri"]),
                "impersonated_service_account": lambda info, scopes: impersonated_credentials.Credentials(
                    service_account.Credentials.from_service_account_info(info["source_credentials"]), "reader", scopes,
                    iam_endpoint_override=info["service_account_impersonation_url"]),
            }[info["type"]](info, scopes=["https://www.googleapis.com/auth/devstorage.read_only"])
        login.refresh(Request())
        return login.token


class Azure(Sdk):
    def __init__(self, endpoint, account, key):
        from azure.storage import blob
        super().__init__()
        self.sdk, self.account, self.key = blob, account, key
        self.client = blob.BlobServiceClient(endpoint, {"account_name": account, "account_key": key})

    def create(self, container, public):
        self.client.create_container(container, public_access="container" if public else None)

    def put(self, container, objects, metadata, encoding):
        client = self.client.get_container_client(container)
        for key, data in objects.items():
            client.upload_blob(key, data, overwrite=True, metadata=metadata,
                               content_settings=self.sdk.ContentSettings(content_encoding=encoding))

    def get(self, container, key):
        return self.client.get_blob_client(container, key).download_blob().readall()

    def keys(self, container, prefix):
        return list(self.client.get_container_client(container).list_blob_names(name_starts_with=prefix))

    def versions(self, container, prefix):
        blobs = self.client.get_container_client(container).list_blobs(prefix, include=["metadata"])
        return [(blob.name.rstrip("/") + "/" if "hdi_isfolder" in (blob.metadata or {}) else blob.name, blob.etag)
                for blob in blobs]

    def properties(self, container, key):
        found = self.client.get_blob_client(container, key).get_blob_properties()
        return found.content_settings.content_type, found.metadata

    def size_and_etag(self, container, key):
        found = self.client.get_blob_client(container, key).get_blob_properties()
        return found.size, found.etag.strip('"')

    def put_block(self, container, key, block_id):
        self.client.get_blob_client(container, key).stage_block(block_id, b"unfinished")

    def drop_blocks(self, container, key):
        """Discards the uncommitted blocks of a name that has no blob."""
        blob = self.client.get_blob_client(container, key)
        if not blob.exists():
            blob.commit_block_list([])
            blob.delete_blob()

    def lease(self, container, key):
        self.client.get_blob_client(container, key).acquire_lease()

    def delete(self, container, key):
        self.client.get_blob_client(container, key).delete_blob()

    def archive(self, container, key):
        self.client.get_blob_client(container, key).set_standard_blob_tier("Archive")

    def sas(self, container, permissions="rl", hours=1):
        expiry = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=hours)
        return self.sdk.generate_container_sas(self.account, container, self.key, permission=permissions, expiry=expiry)

    def load_logins(self):
        importlib.import_module("azure.identity")

    def token(self):
        from azure.identity import DefaultAzureCredential
        login = DefaultAzureCredential(disable_instance_discovery=True, process_timeout=120)
        return login.get_token("https://storage.azure.com/.default").token


def allow_only_loopback(event, arguments):
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        raise RuntimeError(f"the SDK tried to reach {arguments[0]}")


def main():
    sys.addaudithook(allow_only_loopback)
    sdk = {"Google": Google, "Azure": Azure}[sys.argv[1]](*sys.argv[2:])
    while sys.stdin.buffer.peek(1):
        method, arguments = pickle.load(sys.stdin.buffer)
        try:
            reply = None, getattr(sdk, method)(*arguments)
        except Exception:
            reply = traceback.format_exc(), None
        pickle.dump(reply, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
