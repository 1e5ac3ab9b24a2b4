import os, random, secrets, tempfile, uuid
print(random.random() != random.Random(0).random(), len(secrets.token_hex()), uuid.uuid4().version, uuid.uuid1().version)
print(random.SystemRandom().random() < 1, len(next(tempfile._get_candidate_names())), len(os.urandom(4)))
